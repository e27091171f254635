package supervisor

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// executable returns a path of this binary that stays valid if an upgrade replaces the file.
func executable() (string, error) {
	const path = "/proc/self/exe"
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("mount /proc, which is needed to track the program's descendants: %w", err)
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

// programAttributes makes the kernel kill the program if the supervisor and its caller are killed together.
func programAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}

// descendants returns the process groups of this process's descendants by PID, without the PIDs in except and their
// descendants.
func descendants(except map[int]int) map[int]int {
	type process struct{ pid, group int }
	children := map[int][]process{}
	entries, _ := os.ReadDir("/proc") // executable has checked that it is mounted
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if _, skip := except[pid]; err != nil || skip {
			continue
		}
		stat, err := os.ReadFile("/proc/" + e.Name() + "/stat")
		if err != nil {
			continue // the process has exited
		}
		// The format is "PID (NAME) STATE PARENT GROUP ...", and NAME can contain any character.
		var state string
		var parent, group int
		if _, err := fmt.Sscan(string(stat[bytes.LastIndexByte(stat, ')')+1:]), &state, &parent, &group); err == nil {
			children[parent] = append(children[parent], process{pid, group})
		}
	}
	found := map[int]int{}
	for queue := []int{os.Getpid()}; len(queue) > 0; queue = queue[1:] {
		for _, child := range children[queue[0]] {
			found[child.pid] = child.group
			queue = append(queue, child.pid)
		}
		delete(children, queue[0]) // PIDs that were reused during the scan could form a cycle
	}
	return found
}
