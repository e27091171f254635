package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
)

// encodeResult converts a result to its response.
func (m *Mux) encodeResult(ctx context.Context, x *exchange, res result) *encodedResponse {
	a := res.forwarded
	if a == nil {
		a = m.buildResponse(ctx, x.req, x.route, res.resp, res.err)
		a.object = res.object
	}
	if res.headerLines != nil {
		a.wireHeader += string(res.headerLines)
	}
	a.cacheMiss = res.cacheMiss
	return a
}

// buildResponse encodes a handler's results as a response.
func (m *Mux) buildResponse(ctx context.Context, r *Request, route *boundRoute, resp *Response, err error) *encodedResponse {
	var a *encodedResponse
	switch {
	case err != nil:
		a = errorResponse(err)
	case resp == nil:
		return &encodedResponse{status: http.StatusOK}
	default:
		a, err = m.encodeResponseBody(ctx, r, resp)
		switch {
		case err != nil:
			a = errorResponse(fmt.Errorf("encode response: %w", err))
		case r.maxResponseBytes > 0 && int64(len(a.body)) > r.maxResponseBytes:
			a.oversizeBytes = int64(len(a.body))
			a.release()
			a.body, a.shared = nil, nil
		}
	}
	if resp != nil {
		a.meta, a.consistency = resp.Meta, route.Consistency
		a.hidden, a.incomplete = r.hidden && r.Options.Token != "", r.hidden
		if a.header == nil {
			a.header = resp.Header
		}
	}
	return a
}

// encodeResponseBody encodes the body of resp.
func (m *Mux) encodeResponseBody(ctx context.Context, r *Request, resp *Response) (*encodedResponse, error) {
	a := &encodedResponse{status: resp.Status, contentType: resp.ContentType, stream: resp.Stream}
	if a.status == 0 {
		a.status = http.StatusOK
	}
	if a.contentType == "" {
		a.contentType = jsonType
	}
	switch {
	case resp.Stream != nil:
		return a, nil
	case resp.Append != nil && resp.Size >= LargeBodyBytes:
		return a, m.encodeLargeSharedBody(ctx, a, r, resp)
	case resp.Append != nil:
		a.pooled = bufferPool.Get().(*bytes.Buffer)
		a.pooled.Reset()
		appendBodyTo(a.pooled, resp)
		a.body = a.pooled.Bytes()
	case resp.Raw != nil:
		a.body = resp.Raw
	case resp.Shared != nil:
		a.body, a.shared = resp.Shared.raw, resp.Shared
	case resp.Body != nil:
		return a, encodeJSON(a, r, resp.Body)
	default:
		a.contentType = resp.ContentType // an empty body is not JSON
		return a, nil
	}
	if r.pretty && a.contentType == jsonType && !resp.Indented {
		return a, indentResponseBody(a, r)
	}
	return a, nil
}

// appendBodyTo runs resp.Append on b. If the array was too small, b keeps the new one.
func appendBodyTo(b *bytes.Buffer, resp *Response) {
	*b = *bytes.NewBuffer(resp.Append(b.AvailableBuffer()))
}

// encodeLargeSharedBody encodes a body of known size, once for all responses that share it.
func (m *Mux) encodeLargeSharedBody(ctx context.Context, a *encodedResponse, r *Request, resp *Response) (err error) {
	type name struct {
		same            any
		pretty, newline bool
	}
	pretty := r.pretty && a.contentType == jsonType
	key := name{resp.DedupKey, pretty, pretty && r.newline}
	if key.same == nil {
		key.same = resp
	}
	size := resp.Size
	if pretty {
		size += size / 8
	}
	if r.maxResponseBytes > 0 && int64(size) > r.maxResponseBytes {
		a.oversizeBytes = int64(size)
		return nil
	}
	a.large, err = m.budget.getOrEncodeBody(ctx, key, size, func(b *bytes.Buffer) error {
		if !pretty {
			appendBodyTo(b, resp)
			return nil
		}
		plain := m.budget.getBuffer(resp.Size)
		defer m.budget.putBuffer(plain)
		appendBodyTo(plain, resp)
		return indentInto(b, plain.Bytes(), r)
	})
	if err != nil {
		return err
	}
	a.shared = a.large.shared
	a.body = a.shared.raw
	if resp.Retain != nil && !pretty {
		a.large.detachBuffer()
		resp.Retain(a.shared)
	}
	return nil
}

// encodeJSON encodes v like encoding/json, including HTML escapes, because this is Consul's format.
func encodeJSON(a *encodedResponse, r *Request, v any) error {
	if b, ok := v.(bool); ok && !r.newline {
		if a.body = []byte("false"); b {
			a.body = []byte("true")
		}
		return nil
	}
	a.pooled = bufferPool.Get().(*bytes.Buffer)
	a.pooled.Reset()
	e := json.NewEncoder(a.pooled)
	if r.pretty {
		e.SetIndent("", "    ")
	}
	if err := e.Encode(v); err != nil {
		a.release()
		return err
	}
	a.body = a.pooled.Bytes()
	if !r.newline {
		a.body = a.body[:len(a.body)-1] // Encode adds a newline
	}
	return nil
}

// indentResponseBody indents a body that is already JSON.
func indentResponseBody(a *encodedResponse, r *Request) error {
	into := bufferPool.Get().(*bytes.Buffer)
	into.Reset()
	if err := indentInto(into, a.body, r); err != nil {
		return err
	}
	a.release()
	a.pooled, a.body, a.shared = into, into.Bytes(), nil
	return nil
}

func indentInto(into *bytes.Buffer, body []byte, r *Request) error {
	err := json.Indent(into, body, "", "    ")
	if r.newline {
		into.WriteByte('\n')
	}
	return err
}
