package kvapi

import (
	"encoding/base64"
	"math/bits"
	"strconv"

	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/util/jsonutil"
)

// Entries are encoded by hand, for the reasons given in package jsonutil. The output equals that of encoding/json; a
// fuzz test compares them.

// appendEntries appends entries as a JSON array; nil is [].
func appendEntries(dst []byte, entries []*kv.Entry) []byte {
	dst = append(dst, '[')
	for i, e := range entries {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = appendEntry(dst, e)
	}
	return append(dst, ']')
}

// estimateEntriesSize estimates the length of appendEntries' output. The estimate is not too low unless
// keys need escapes.
func estimateEntriesSize(entries []*kv.Entry) int {
	size := 2
	for _, e := range entries {
		size += 1 + estimateEntrySize(e)
	}
	return size
}

func estimateEntrySize(e *kv.Entry) int {
	const members = len(`{"LockIndex":,"Key":"","Flags":,"Value":null,"Session":"","CreateIndex":,"ModifyIndex":}`)
	return members + len(e.Key) + base64.StdEncoding.EncodedLen(len(e.Value)) + len(e.Session) +
		len(`"Expires":1234567890123,`) + estimateDigits(e.LockIndex) + estimateDigits(e.Flags) + estimateDigits(e.CreateIndex) + estimateDigits(e.ModifyIndex)
}

// estimateDigits returns the number of decimal digits of n, or one more.
func estimateDigits(n uint64) int { return bits.Len64(n)*1233>>12 + 1 }

func appendEntry(dst []byte, e *kv.Entry) []byte {
	dst = append(dst, `{"LockIndex":`...)
	dst = strconv.AppendUint(dst, e.LockIndex, 10)
	dst = append(dst, `,"Key":`...)
	dst = jsonutil.AppendString(dst, e.Key)
	dst = append(dst, `,"Flags":`...)
	dst = strconv.AppendUint(dst, e.Flags, 10)
	dst = append(dst, `,"Value":`...)
	if e.Value == nil {
		dst = append(dst, "null"...)
	} else {
		dst = append(dst, '"')
		dst = base64.StdEncoding.AppendEncode(dst, e.Value)
		dst = append(dst, '"')
	}
	if e.Session != "" {
		dst = append(dst, `,"Session":`...)
		dst = jsonutil.AppendString(dst, e.Session)
	}
	if e.Expires != 0 {
		dst = append(dst, `,"Expires":`...)
		dst = strconv.AppendInt(dst, e.Expires, 10)
	}
	dst = append(dst, `,"CreateIndex":`...)
	dst = strconv.AppendUint(dst, e.CreateIndex, 10)
	dst = append(dst, `,"ModifyIndex":`...)
	dst = strconv.AppendUint(dst, e.ModifyIndex, 10)
	return append(dst, '}')
}

// estimateStringsSize is estimateEntriesSize for a list of strings.
func estimateStringsSize(list []string) int {
	size := 2
	for _, s := range list {
		size += len(`"",`) + len(s)
	}
	return size
}
