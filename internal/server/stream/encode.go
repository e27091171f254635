package stream

import (
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/ctl-sh/ctl/internal/util/jsonutil"
)

// Appender is implemented by row values that encode themselves, for topics with very many rows. The
// output must equal that of encoding/json.
type Appender interface {
	AppendJSON(dst []byte) []byte
}

// Append encodes f and a newline. The output equals that of encoding/json; package jsonutil explains why that is not
// used.
func (f *Frame) Append(dst []byte) []byte {
	dst = append(dst, `{"type":`...)
	dst = jsonutil.AppendString(dst, f.Type)
	dst = appendNonEmptyField(dst, `,"topic":`, f.Topic)
	dst = appendNonEmptyField(dst, `,"key":`, f.Key)
	if f.Index != 0 {
		dst = strconv.AppendUint(append(dst, `,"index":`...), f.Index, 10)
	}
	if len(f.Row) > 0 {
		dst = append(append(dst, `,"row":`...), f.Row...)
	}
	dst = appendNonEmptyField(dst, `,"reason":`, f.Reason)
	dst = appendNonEmptyField(dst, `,"position":`, f.Position)
	dst = appendNonEmptyField(dst, `,"kind":`, f.Kind)
	dst = appendNonEmptyField(dst, `,"text":`, f.Text)
	if f.Version != 0 {
		dst = strconv.AppendInt(append(dst, `,"version":`...), int64(f.Version), 10)
	}
	dst = appendNonEmptyField(dst, `,"node":`, f.Node)
	if f.Time != nil {
		b, err := f.Time.MarshalJSON()
		if err != nil {
			panic(fmt.Sprintf("stream: encode frame %s: %v", f.Type, err)) // only a year with five digits fails
		}
		dst = append(append(dst, `,"time":`...), b...)
	}
	return append(dst, '}', '\n')
}

func appendNonEmptyField(dst []byte, name, value string) []byte {
	if value == "" {
		return dst
	}
	return jsonutil.AppendString(append(dst, name...), value)
}

// appendRowJSON appends the JSON of the row.
func appendRowJSON(dst []byte, topic string, r Row) ([]byte, error) {
	if a, ok := r.Value.(Appender); ok {
		return a.AppendJSON(dst), nil
	}
	b, err := json.Marshal(r.Value)
	if err != nil {
		return nil, fmt.Errorf("encode row %q of topic %s: %w", r.Key, topic, err)
	}
	return append(dst, b...), nil
}
