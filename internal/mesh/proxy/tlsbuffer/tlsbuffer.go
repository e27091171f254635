// Package tlsbuffer frees memory that crypto/tls keeps while a connection is idle.
//
// After its first large record, a tls.Conn keeps a buffer of 18 to 36 KiB until it is closed: more than everything else that
// a proxy needs for an idle connection. `make long proxy` measures the difference.
//
// There is no official way, so the package accesses fields that are not exported. If a version of Go does not have them, it
// does nothing, and its test fails.
package tlsbuffer

import (
	"bytes"
	"crypto/tls"
	"reflect"
	"unsafe"
)

// Release frees the buffers of c that contain no data. The handshake must be complete, and no other goroutine may call Read
// at the same time.
func Release(c *tls.Conn) {
	for _, offset := range offsets {
		if b := at(c, offset); b.Len() == 0 && b.Cap() > 0 {
			*b = bytes.Buffer{}
		}
	}
}

// offsets are those of the buffers in a tls.Conn: for records, and for messages of the handshake.
var offsets = offsetsOf("rawInput", "hand")

func offsetsOf(names ...string) (all []uintptr) {
	for _, name := range names {
		f, ok := reflect.TypeFor[tls.Conn]().FieldByName(name)
		if ok && f.Type == reflect.TypeFor[bytes.Buffer]() {
			all = append(all, f.Offset)
		}
	}
	return all
}

func at(c *tls.Conn, offset uintptr) *bytes.Buffer {
	return (*bytes.Buffer)(unsafe.Add(unsafe.Pointer(c), offset))
}
