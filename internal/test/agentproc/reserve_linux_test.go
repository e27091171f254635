package agentproc

import "testing"

// TestLoopbackAddressesAreReserved uses two allocators that begin with the same block, as those
// of two processes may do.
func TestLoopbackAddressesAreReserved(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for range 2 {
		var a Allocator
		for range 50 {
			for _, address := range a.Loopback(4) {
				if seen[address] {
					t.Fatalf("Loopback returned %s twice", address)
				}
				seen[address] = true
			}
		}
	}
}
