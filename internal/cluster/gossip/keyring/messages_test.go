package keyring

import (
	"slices"
	"testing"

	"github.com/tinylib/msgp/msgp"
)

func FuzzParseResponse(f *testing.F) {
	good := msgp.AppendMapHeader([]byte{responseType}, 4)
	good = msgp.AppendBool(msgp.AppendString(good, "Result"), true)
	good = msgp.AppendString(msgp.AppendString(good, "Message"), "")
	good = msgp.AppendString(msgp.AppendArrayHeader(msgp.AppendString(good, "Keys"), 1), "key")
	good = msgp.AppendString(msgp.AppendString(good, "PrimaryKey"), "key")
	a, err := ParseResponse(good)
	if err != nil || !a.OK || a.Primary != "key" || !slices.Equal(a.Keys, []string{"key"}) {
		f.Fatalf("ParseAnswer(%q) = %+v, %v, want one key", good, a, err)
	}
	f.Add(good)
	f.Add(good[:len(good)-1])
	f.Add([]byte{responseType, 0xdf, 0xff, 0xff, 0xff, 0xff})
	f.Add([]byte{responseType, 0x81, 0xa4, 'K', 'e', 'y', 's', 0xdd, 0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		if a, err := ParseResponse(b); err == nil && len(a.Keys) > len(b) {
			t.Errorf("ParseAnswer(%q) has %d keys, more than bytes", b, len(a.Keys))
		}
	})
}
