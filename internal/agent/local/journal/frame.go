package journal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"

	"github.com/ctl-sh/ctl/internal/util/durable"
)

// A file consists of a file header and frames. All numbers are little endian:
//
//	header: "ctljrnl" 1, synced uint64, crc32c uint32 of the preceding bytes
//	frame:  marker, length uint32, offset uint64, synced uint64, crc32c uint32, payload
//	record: 'p' keylength key valuelength value, or 'r' keylength key
//
// A frame contains its own offset, so that a misplaced frame is not valid. Synced is the offset up to which the file
// had been fsynced when the frame was written or, in the file header, when the file was renamed. A frame's checksum
// covers its header, without the checksum, and the payload. Key and value lengths are uvarints.
const (
	magic           = "ctljrnl"
	version         = 1
	fileHeaderSize  = 20
	frameHeaderSize = 28

	opPut    = 'p'
	opRemove = 'r'

	// maxPayload is the maximum size of a frame's payload, so that all lengths fit their fields. It
	// is far above the size of real frames.
	maxPayload = 1 << 30
)

// frameMarker begins a frame. Its first byte does not occur in UTF-8, so text values never contain it.
var frameMarker = []byte{0xc1, 'j', 'r', 'n'}

func checksum(parts ...[]byte) (crc uint32) {
	for _, b := range parts {
		crc = crc32.Update(crc, durable.CRC32CTable(), b)
	}
	return crc
}

// encodeFileHeader returns the header of a file that is fsynced up to an offset.
func encodeFileHeader(syncedOffset int64) []byte {
	b := append(make([]byte, 0, fileHeaderSize), magic...)
	b = binary.LittleEndian.AppendUint64(append(b, version), uint64(syncedOffset))
	return binary.LittleEndian.AppendUint32(b, checksum(b))
}

// parseFileHeader returns the offset up to which a file was fsynced when it was renamed. It returns false if b does not
// begin with a valid header.
func parseFileHeader(b []byte) (synced int64, ok bool) {
	if len(b) < fileHeaderSize || binary.LittleEndian.Uint32(b[fileHeaderSize-4:]) != checksum(b[:fileHeaderSize-4]) || string(b[:len(magic)+1]) != magic+string(rune(version)) {
		return 0, false
	}
	return decodeOffset(b[len(magic)+1:]), true
}

func decodeOffset(b []byte) int64 {
	return int64(min(binary.LittleEndian.Uint64(b), math.MaxInt64))
}

func (r *Record) encodedSize() int64 {
	n := 1 + uvarintSize(len(r.Key)) + len(r.Key)
	if r.Value != nil {
		n += uvarintSize(len(r.Value)) + len(r.Value)
	}
	return int64(n)
}

func uvarintSize(n int) int {
	var b [binary.MaxVarintLen64]byte
	return binary.PutUvarint(b[:], uint64(n))
}

var errTooLarge = errors.New("write exceeds 1 GiB")

// encodeFrame encodes records as the frame at an offset.
func encodeFrame(records []Record, off, syncedOffset int64) ([]byte, error) {
	var length int64
	for i := range records {
		length += records[i].encodedSize()
	}
	if length > maxPayload {
		return nil, errTooLarge
	}
	b := append(make([]byte, 0, frameHeaderSize+length), frameMarker...)
	b = binary.LittleEndian.AppendUint32(b, uint32(length))
	b = binary.LittleEndian.AppendUint64(b, uint64(off))
	b = binary.LittleEndian.AppendUint64(b, uint64(syncedOffset))
	b = append(b, 0, 0, 0, 0) // the checksum
	for _, r := range records {
		if r.Value == nil {
			b = appendLengthPrefixed(append(b, opRemove), r.Key)
			continue
		}
		b = appendLengthPrefixed(appendLengthPrefixed(append(b, opPut), r.Key), r.Value)
	}
	binary.LittleEndian.PutUint32(b[frameHeaderSize-4:], checksum(b[:frameHeaderSize-4], b[frameHeaderSize:]))
	return b, nil
}

func appendLengthPrefixed[T string | []byte](b []byte, text T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(text))), text...)
}

// frame is a frame that was read. Its records refer to the buffer that it was read from.
type frame struct {
	size    int64 // including the header
	synced  int64
	records []Record
}

// readFrame reads the frame at the beginning of b, which is at the given offset of the file. It
// returns false if there is no complete and valid frame.
func readFrame(b []byte, off int64) (f frame, ok bool) {
	length, ok := parsePayloadLength(b, off)
	if !ok || int64(len(b)) < frameHeaderSize+length {
		return f, false
	}
	payload := b[frameHeaderSize : frameHeaderSize+length]
	if binary.LittleEndian.Uint32(b[frameHeaderSize-4:]) != checksum(b[:frameHeaderSize-4], payload) {
		return f, false
	}
	f = frame{size: frameHeaderSize + length, synced: decodeOffset(b[16:])}
	f.records, ok = readRecords(payload)
	return f, ok
}

// parsePayloadLength returns the payload's length from the header of a frame at the given offset. It returns
// false if there is no valid header.
func parsePayloadLength(b []byte, off int64) (length int64, ok bool) {
	if len(b) < frameHeaderSize || !bytes.HasPrefix(b, frameMarker) || decodeOffset(b[8:]) != off {
		return 0, false
	}
	length = int64(binary.LittleEndian.Uint32(b[4:]))
	return length, length <= maxPayload
}

func readRecords(b []byte) (records []Record, ok bool) {
	for len(b) > 0 {
		op := b[0]
		key, rest, ok := readLengthPrefixed(b[1:])
		if !ok || op != opPut && op != opRemove {
			return nil, false
		}
		r := Record{Key: string(key)}
		if op == opPut {
			if r.Value, rest, ok = readLengthPrefixed(rest); !ok {
				return nil, false
			}
		}
		records, b = append(records, r), rest
	}
	return records, true
}

// readLengthPrefixed reads a length-prefixed byte string. text is never nil if ok is true.
func readLengthPrefixed(b []byte) (text, rest []byte, ok bool) {
	length, n := binary.Uvarint(b)
	if n <= 0 || length > uint64(len(b)-n) {
		return nil, nil, false
	}
	end := n + int(length)
	return b[n:end:end], b[end:], n == uvarintSize(int(length))
}
