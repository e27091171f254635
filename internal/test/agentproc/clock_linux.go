package agentproc

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"
)

// CanShiftClock reports whether StartWithClock supports this CPU architecture.
const CanShiftClock = runtime.GOARCH == "amd64"

// StartWithClock is like (*exec.Cmd).Start, but the process's wall clock is ahead of the host's by offset, in whole
// seconds.
//
// The binary needs no changes. A Linux process reads its clocks through the vDSO. StartWithClock stops the new process
// at its first instruction and patches clock_gettime in its copy of the vDSO to make the system call and add the offset
// to CLOCK_REALTIME, but not to CLOCK_MONOTONIC. All timestamps the process produces are then shifted, including those
// in certificates and responses, as on a host without NTP. Timestamps written by the kernel, such as file times, are
// not shifted. Binaries that do not use the vDSO keep the correct clock; Go binaries use it.
//
// Source: vdso(7), ptrace(2), proc(5).
func StartWithClock(cmd *exec.Cmd, offset time.Duration) error {
	if !CanShiftClock {
		return errNoClock
	}
	runtime.LockOSThread() // only the tracing thread can control the process
	defer runtime.UnlockOSThread()
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Ptrace = true
	if err := cmd.Start(); err != nil {
		return err
	}
	pid := cmd.Process.Pid
	err := awaitStop(pid)
	if err == nil {
		err = shiftClock(pid, offset)
	}
	if err == nil {
		err = syscall.PtraceDetach(pid)
	}
	if err != nil {
		_ = cmd.Process.Kill() // fails only if the process has exited
		_ = cmd.Wait()
		return fmt.Errorf("shift the clock of process %d: %w", pid, err)
	}
	return nil
}

// awaitStop waits until the new binary is loaded and stopped.
func awaitStop(pid int) error {
	var status syscall.WaitStatus
	for {
		_, err := syscall.Wait4(pid, &status, syscall.WALL, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
			continue
		case err != nil:
			return fmt.Errorf("wait for its start: %w", err)
		case !status.Stopped():
			return fmt.Errorf("it did not start: wait status %#x", int(status))
		}
		return nil
	}
}

func shiftClock(pid int, offset time.Duration) error {
	base, err := vdsoBase(pid)
	if err != nil {
		return err
	}
	mem, err := os.OpenFile(fmt.Sprintf("/proc/%d/mem", pid), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer mem.Close()
	image := make([]byte, 8192) // the vDSO's code and tables; its size is one or two pages
	n, err := mem.ReadAt(image, int64(base))
	if n < 4096 {
		return fmt.Errorf("read the vDSO: %w", err)
	}
	symOffset, err := findClockGettime(image[:n])
	if err != nil {
		return err
	}
	// mov eax, 228 (clock_gettime); syscall; test edi, edi (CLOCK_REALTIME);
	// jnz +7; add qword [rsi], offset; ret
	code := []byte{0xb8, 228, 0, 0, 0, 0x0f, 0x05, 0x85, 0xff, 0x75, 0x07, 0x48, 0x81, 0x06, 0, 0, 0, 0, 0xc3}
	binary.LittleEndian.PutUint32(code[14:], uint32(int32(offset/time.Second)))
	if _, err := mem.WriteAt(code, int64(base+symOffset)); err != nil {
		return fmt.Errorf("write to the vDSO: %w", err)
	}
	return nil
}

// vdsoBase returns where the kernel mapped the vDSO, from the process's
// auxiliary vector.
func vdsoBase(pid int) (uint64, error) {
	const atSysinfoEHDR = 33
	vector, err := os.ReadFile(fmt.Sprintf("/proc/%d/auxv", pid))
	if err != nil {
		return 0, err
	}
	for ; len(vector) >= 16; vector = vector[16:] {
		if binary.LittleEndian.Uint64(vector) == atSysinfoEHDR {
			return binary.LittleEndian.Uint64(vector[8:]), nil
		}
	}
	return 0, errors.New("the kernel maps no vDSO")
}

// findClockGettime returns the offset of clock_gettime in the vDSO image.
func findClockGettime(image []byte) (uint64, error) {
	f, err := elf.NewFile(bytes.NewReader(image))
	if err != nil {
		return 0, fmt.Errorf("parse the vDSO: %w", err)
	}
	symbols, err := f.DynamicSymbols()
	if err != nil {
		return 0, fmt.Errorf("parse the vDSO: %w", err)
	}
	for _, s := range symbols {
		if s.Name == "__vdso_clock_gettime" {
			return s.Value, nil
		}
	}
	return 0, errors.New("the vDSO has no clock_gettime")
}
