package supervisor

import (
	"bytes"
	"fmt"
	"iter"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// selfExecutablePath returns a path of this binary that stays valid if an upgrade replaces the file.
func selfExecutablePath() (string, error) {
	const path = "/proc/self/exe"
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("/proc must be mounted to track descendants of the child process: %w", err)
	}
	return path, nil
}

// becomeSubreaper makes this process, instead of init, adopt its orphaned descendants.
func becomeSubreaper() error {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("become a subreaper: %w", err)
	}
	return nil
}

// childSysProcAttr makes the kernel kill the child if the supervisor and its caller are killed together.
func childSysProcAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}

// descendantPIDs yields the PIDs of this process's descendants, skipping the subtrees in excluded. It yields each PID
// as soon as it is known, so that the caller can kill the process before it forks again. It can miss processes that
// start, or whose parent exits, meanwhile.
func descendantPIDs(excluded []int) iter.Seq[int] {
	return func(yield func(int) bool) {
		children := readChildren
		if _, err := os.Stat("/proc/thread-self/children"); err != nil {
			children = scanChildren()
		}
		seen := map[int]bool{} // PIDs that are reused meanwhile could form a cycle
		for queue := []int{os.Getpid()}; len(queue) > 0; queue = queue[1:] {
			for pid := range children(queue[0]) {
				if seen[pid] || slices.Contains(excluded, pid) {
					continue
				}
				if !yield(pid) {
					return
				}
				seen[pid] = true
				queue = append(queue, pid)
			}
		}
	}
}

// readChildren yields the children of a process, for each thread the newest first. It needs CONFIG_PROC_CHILDREN.
func readChildren(parent int) iter.Seq[int] {
	return func(yield func(int) bool) {
		dir := "/proc/" + strconv.Itoa(parent) + "/task/"
		threads, _ := os.ReadDir(dir) // both reads fail if the process has exited
		for _, thread := range threads {
			list, _ := os.ReadFile(dir + thread.Name() + "/children")
			for _, field := range slices.Backward(strings.Fields(string(list))) {
				if pid, err := strconv.Atoi(field); err == nil && !yield(pid) {
					return
				}
			}
		}
	}
}

// scanChildren reads the parent of every process on the host, and returns a fallback for readChildren.
func scanChildren() func(parent int) iter.Seq[int] {
	children := map[int][]int{}
	entries, _ := os.ReadDir("/proc") // selfExecutablePath has checked that it is mounted
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		stat, err := os.ReadFile("/proc/" + e.Name() + "/stat")
		if err != nil {
			continue // the process has exited
		}
		// The format is "PID (NAME) STATE PARENT ...", and NAME can contain any character.
		var state string
		var parent int
		if _, err := fmt.Sscan(string(stat[bytes.LastIndexByte(stat, ')')+1:]), &state, &parent); err == nil {
			children[parent] = append(children[parent], pid)
		}
	}
	return func(parent int) iter.Seq[int] { return slices.Values(children[parent]) }
}
