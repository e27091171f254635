// Package etcd is a minimal client for etcd's gRPC API, used by benchmarks that compare etcd and ctl.
//
// It has only the calls that the scenarios of package bench need. It encodes their few fields itself, so that ctl does
// not depend on etcd's modules, and like the HTTP clients it does not decode the keys in a response. Source: the etcd
// v3 service definitions, rpc.proto.
package etcd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"
)

// ServerArgs returns the command line of the member at host, with its data in dir and its API at the address api.
// members are the hosts of all members. All other settings are etcd's defaults.
func ServerArgs(dir, api, host string, members []string) []string {
	peerURL := func(host string) string { return "http://" + net.JoinHostPort(host, "2380") }
	var cluster []string
	for _, m := range members {
		cluster = append(cluster, m+"="+peerURL(m))
	}
	return []string{
		"--name", host,
		"--data-dir", dir,
		"--listen-client-urls", "http://" + api,
		"--advertise-client-urls", "http://" + api,
		"--listen-peer-urls", peerURL(host),
		"--initial-advertise-peer-urls", peerURL(host),
		"--initial-cluster", strings.Join(cluster, ","),
	}
}

// The first byte of a request is its method. The message follows.
const (
	methodPut = iota
	methodRange
)

// Protobuf field numbers.
const (
	fieldKey          = 1  // PutRequest, RangeRequest, WatchCreateRequest
	fieldValue        = 2  // PutRequest
	fieldRangeEnd     = 2  // RangeRequest
	fieldSerializable = 7  // RangeRequest
	fieldCount        = 4  // RangeResponse
	fieldHeader       = 1  // all responses
	fieldMember       = 2  // ResponseHeader
	fieldLeader       = 4  // StatusResponse
	fieldCreate       = 1  // WatchRequest
	fieldCreated      = 3  // WatchResponse
	fieldEvents       = 11 // WatchResponse
)

// AppendPut appends a request that writes a key.
func AppendPut(buf []byte, key string, value []byte) []byte {
	return appendField(appendField(append(buf, methodPut), fieldKey, []byte(key)), fieldValue, value)
}

// AppendGet appends a request that reads a key. The read is linearizable unless it is stale.
func AppendGet(buf []byte, key string, stale bool) []byte {
	buf = appendField(append(buf, methodRange), fieldKey, []byte(key))
	if stale {
		buf = protowire.AppendVarint(protowire.AppendTag(buf, fieldSerializable, protowire.VarintType), 1)
	}
	return buf
}

// AppendList appends a request that reads all keys with a prefix, which must end with an ASCII character.
func AppendList(buf []byte, prefix string) []byte {
	buf = appendField(AppendGet(buf, prefix, false), fieldRangeEnd, []byte(prefix))
	buf[len(buf)-1]++
	return buf
}

// Conn is a connection to one member. Only one goroutine may use it.
type Conn struct {
	grpc     *grpc.ClientConn
	ctx      context.Context
	cancel   context.CancelFunc
	response []byte
}

// Dial returns a connection whose calls fail after until. It connects at the first call.
func Dial(address string, until time.Time) (*Conn, error) {
	cc, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.ForceCodec(rawCodec{}), grpc.MaxCallRecvMsgSize(1<<30)))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithDeadline(context.Background(), until)
	return &Conn{grpc: cc, ctx: ctx, cancel: cancel}, nil
}

// Close closes the connection.
func (c *Conn) Close() {
	c.cancel()
	c.grpc.Close()
}

// Try sends a request built by AppendPut, AppendGet or AppendList, like a session of package load. A read that finds no
// key is a problem.
func (c *Conn) Try(request []byte) (problem string, closed bool) {
	method, message := "/etcdserverpb.KV/Put", request[1:]
	if request[0] == methodRange {
		method = "/etcdserverpb.KV/Range"
	}
	if err := c.grpc.Invoke(c.ctx, method, &message, &c.response); err != nil {
		return err.Error(), true
	}
	if request[0] == methodRange && varintField(c.response, fieldCount) == 0 {
		return "key not found", false
	}
	return "", false
}

// IsLeader reports whether the member is the leader.
func (c *Conn) IsLeader() (bool, error) {
	if err := c.grpc.Invoke(c.ctx, "/etcdserverpb.Maintenance/Status", new([]byte), &c.response); err != nil {
		return false, err
	}
	header, _ := protowire.ConsumeBytes(findField(c.response, fieldHeader))
	leader := varintField(c.response, fieldLeader)
	return leader != 0 && leader == varintField(header, fieldMember), nil
}

// Watch creates n watches of a key on one stream, which is etcd's cheapest form, and waits until the member has
// confirmed all. The returned function waits for one event from each, and returns their arrival times. Close cancels
// the watches.
func (c *Conn) Watch(key string, n int) (events func() ([]time.Time, error), err error) {
	stream, err := c.grpc.NewStream(c.ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/etcdserverpb.Watch/Watch")
	if err != nil {
		return nil, err
	}
	receive := func(want protowire.Number) error {
		if err := stream.RecvMsg(&c.response); err != nil {
			return err
		}
		if findField(c.response, want) == nil {
			return fmt.Errorf("watch %s: response %q is missing field %d", key, c.response, want)
		}
		return nil
	}
	create := appendField(nil, fieldCreate, appendField(nil, fieldKey, []byte(key)))
	for range n {
		if err := errors.Join(stream.SendMsg(&create), receive(fieldCreated)); err != nil {
			return nil, err
		}
	}
	return func() ([]time.Time, error) {
		times := make([]time.Time, n)
		for i := range times {
			if err := receive(fieldEvents); err != nil {
				return nil, err
			}
			times[i] = time.Now()
		}
		return times, nil
	}, nil
}

func appendField(buf []byte, n protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(buf, n, protowire.BytesType), value)
}

// findField returns the encoded value of the first field n of a message, or nil if it has none or is malformed.
func findField(message []byte, n protowire.Number) []byte {
	for len(message) > 0 {
		found, _, size := protowire.ConsumeField(message)
		if size < 0 {
			return nil
		}
		if found == n {
			return message[protowire.SizeTag(n):size]
		}
		message = message[size:]
	}
	return nil
}

// varintField returns the integer in field n of a message, or 0 if it has none.
func varintField(message []byte, n protowire.Number) uint64 {
	value, _ := protowire.ConsumeVarint(findField(message, n))
	return value
}

// rawCodec passes through already encoded messages of type *[]byte.
type rawCodec struct{}

func (rawCodec) Name() string { return "proto" }

func (rawCodec) Marshal(v any) ([]byte, error) { return *v.(*[]byte), nil }

func (rawCodec) Unmarshal(data []byte, v any) error {
	into := v.(*[]byte)
	*into = append((*into)[:0], data...)
	return nil
}
