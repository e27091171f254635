package dirlock

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"testing"
)

const holderDir = "CTL_TEST_HOLDER_DIR"

func TestMain(m *testing.M) {
	if dir := os.Getenv(holderDir); dir != "" {
		holdLockForever(dir)
	}
	os.Exit(m.Run())
}

// holdLockForever locks a directory and a port, prints the port, and waits. The system needs some time to free its
// memory.
func holdLockForever(dir string) {
	_, err := Acquire(dir)
	if err != nil {
		panic(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	memory := make([]byte, 256<<20)
	for i := 0; i < len(memory); i += 4096 {
		memory[i] = 1
	}
	fmt.Println(ln.Addr())
	select {}
}

func TestKilledHolderIsAwaited(t *testing.T) {
	dir := t.TempDir()
	for range 5 {
		holder := exec.Command(os.Args[0])
		holder.Env = append(os.Environ(), holderDir+"="+dir)
		out, err := holder.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := holder.Start(); err != nil {
			t.Fatal(err)
		}
		address, err := bufio.NewReader(out).ReadString('\n')
		if err != nil {
			t.Fatal(err)
		}
		if err := holder.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		lock, err := Acquire(dir)
		if err != nil {
			t.Fatalf("after its holder was killed: %v", err)
		}
		ln, err := net.Listen("tcp", address[:len(address)-1])
		if err != nil {
			t.Fatalf("its port: %v", err)
		}
		ln.Close()
		if err := lock.Unlock(); err != nil {
			t.Fatal(err)
		}
		_ = holder.Wait() // it was killed
	}
}
