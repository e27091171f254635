package load

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"
)

// Conn is one persistent HTTP/1.1 connection. It reads bodies with Content-Length and chunked
// bodies, which is enough for ctl agents, and allocates nothing for most requests. Only one
// goroutine may use it.
type Conn struct {
	nc    net.Conn
	r     *bufio.Reader
	body  []byte
	index uint64 // X-Consul-Index of the last answer
	close bool   // the server closes the connection after the answer
}

// Dial connects in plain text. buffer is the size of the read buffer in bytes, which must hold the longest header.
func Dial(address string, buffer int) (*Conn, error) { return DialTLS(nil, address, buffer) }

// DialTLS connects, over TLS if there is a configuration for it.
func DialTLS(secure *tls.Config, address string, buffer int) (*Conn, error) {
	dialer := &net.Dialer{Timeout: 5 * time.Second}
	if secure != nil {
		nc, err := tls.DialWithDialer(dialer, "tcp", address, secure)
		if err != nil {
			return nil, err
		}
		return &Conn{nc: nc, r: bufio.NewReaderSize(nc, buffer)}, nil
	}
	nc, err := dialer.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	return &Conn{nc: nc, r: bufio.NewReaderSize(nc, buffer)}, nil
}

// Do sends a request and reads the answer. body is valid until the next call.
func (c *Conn) Do(request []byte) (status int, body []byte, err error) {
	if _, err := c.nc.Write(request); err != nil {
		return 0, nil, err
	}
	return c.answer()
}

// DialSession opens a session for HTTP in plain text, whose requests fail after until.
func DialSession(address string, until time.Time) (Session, error) {
	c, err := Dial(address, 4096)
	if err != nil {
		return nil, err
	}
	c.SetDeadline(until)
	return c, nil
}

// Try implements Session. Every status but 200 is a problem.
func (c *Conn) Try(request []byte) (problem string, end bool) {
	status, body, err := c.Do(request)
	if err != nil {
		return err.Error(), true
	}
	if status != http.StatusOK {
		problem = "status " + strconv.Itoa(status) + ": " + string(body)
	}
	return problem, c.close
}

// Close closes the connection.
func (c *Conn) Close() { c.nc.Close() }

// SetDeadline makes requests fail after until, so that a hanging agent does not block the client.
func (c *Conn) SetDeadline(until time.Time) {
	_ = c.nc.SetDeadline(until) // fails only if the connection is closed, which the next request reports
}

// Index returns the X-Consul-Index of the last answer that had one.
func (c *Conn) Index() uint64 { return c.index }

// Body returns the body of the last answer. It is valid until the next request.
func (c *Conn) Body() []byte { return c.body }

func (c *Conn) answer() (status int, body []byte, err error) {
	line, err := c.line()
	if err != nil {
		return 0, nil, err
	}
	if len(line) < 12 || !bytes.HasPrefix(line, []byte("HTTP/1.")) {
		return 0, nil, fmt.Errorf("status line %q", line)
	}
	if status, err = strconv.Atoi(string(line[9:12])); err != nil {
		return 0, nil, fmt.Errorf("status line %q", line)
	}
	length, chunked, err := c.headers()
	if err != nil {
		return 0, nil, err
	}
	c.body = c.body[:0]
	switch {
	case chunked:
		err = c.chunks()
	case length > 0:
		err = c.more(length)
	case length < 0 && status != 204 && status != 304:
		return 0, nil, errors.New("answer has neither a length nor chunks")
	}
	return status, c.body, err
}

func (c *Conn) line() ([]byte, error) {
	line, err := c.r.ReadSlice('\n')
	if err != nil {
		return nil, err
	}
	return bytes.TrimRight(line, "\r\n"), nil
}

// headers reads up to the empty line. length is -1 if the answer has no Content-Length.
func (c *Conn) headers() (length int, chunked bool, err error) {
	length = -1
	for {
		line, err := c.line()
		if err != nil {
			return 0, false, err
		}
		if len(line) == 0 {
			return length, chunked, nil
		}
		name, value, _ := bytes.Cut(line, []byte(":"))
		value = bytes.TrimSpace(value)
		switch {
		case is(name, "content-length"):
			if length, err = strconv.Atoi(string(value)); err != nil || length < 0 {
				return 0, false, fmt.Errorf("header %q", line)
			}
		case is(name, "transfer-encoding"):
			chunked = is(value, "chunked")
		case is(name, "connection"):
			c.close = is(value, "close")
		case is(name, "x-consul-index"):
			c.index, _ = strconv.ParseUint(string(value), 10, 64) // 0 is no valid index
		}
	}
}

func is(b []byte, lower string) bool {
	return len(b) == len(lower) && bytes.EqualFold(b, []byte(lower))
}

func (c *Conn) more(n int) error {
	at := len(c.body)
	for cap(c.body) < at+n {
		c.body = append(c.body[:cap(c.body)], 0)
	}
	c.body = c.body[:at+n]
	_, err := io.ReadFull(c.r, c.body[at:])
	return err
}

func (c *Conn) chunks() error {
	for {
		line, err := c.line()
		if err != nil {
			return err
		}
		size, _, _ := bytes.Cut(line, []byte(";"))
		n, err := strconv.ParseUint(string(size), 16, 31)
		if err != nil {
			return fmt.Errorf("chunk size %q", line)
		}
		if n > 0 {
			if err := c.more(int(n)); err != nil {
				return err
			}
		}
		if line, err = c.line(); err != nil {
			return err
		}
		if len(line) != 0 {
			return fmt.Errorf("chunk ends with %q", line)
		}
		if n == 0 {
			return nil
		}
	}
}
