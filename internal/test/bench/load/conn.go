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
	index uint64 // X-Consul-Index of the last response
	close bool   // the server closes the connection after the response
}

// Dial connects in plaintext. bufferSize is the size of the read buffer in bytes, which must hold the longest header.
func Dial(address string, bufferSize int) (*Conn, error) { return DialTLS(nil, address, bufferSize) }

// DialTLS is like Dial, but uses TLS unless tlsConfig is nil.
func DialTLS(tlsConfig *tls.Config, address string, bufferSize int) (*Conn, error) {
	dialer := &net.Dialer{Timeout: 5 * time.Second}
	if tlsConfig != nil {
		nc, err := tls.DialWithDialer(dialer, "tcp", address, tlsConfig)
		if err != nil {
			return nil, err
		}
		return &Conn{nc: nc, r: bufio.NewReaderSize(nc, bufferSize)}, nil
	}
	nc, err := dialer.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	return &Conn{nc: nc, r: bufio.NewReaderSize(nc, bufferSize)}, nil
}

// Do sends a request and reads the response. body is valid until the next call.
func (c *Conn) Do(request []byte) (status int, body []byte, err error) {
	if _, err := c.nc.Write(request); err != nil {
		return 0, nil, err
	}
	return c.readResponse()
}

// DialSession opens a plaintext HTTP session whose requests fail after deadline.
func DialSession(address string, deadline time.Time) (Session, error) {
	c, err := Dial(address, 4096)
	if err != nil {
		return nil, err
	}
	c.SetDeadline(deadline)
	return c, nil
}

// Try implements Session. Every status but 200 is a problem.
func (c *Conn) Try(request []byte) (problem string, closed bool) {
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

// SetDeadline makes requests fail after deadline, so that a hanging agent does not block the client.
func (c *Conn) SetDeadline(deadline time.Time) {
	_ = c.nc.SetDeadline(deadline) // fails only if the connection is closed, which the next request reports
}

// Index returns the X-Consul-Index of the last response that had one.
func (c *Conn) Index() uint64 { return c.index }

// Body returns the body of the last response. It is valid until the next request.
func (c *Conn) Body() []byte { return c.body }

func (c *Conn) readResponse() (status int, body []byte, err error) {
	line, err := c.readLine()
	if err != nil {
		return 0, nil, err
	}
	if len(line) < 12 || !bytes.HasPrefix(line, []byte("HTTP/1.")) {
		return 0, nil, fmt.Errorf("invalid status line %q", line)
	}
	if status, err = strconv.Atoi(string(line[9:12])); err != nil {
		return 0, nil, fmt.Errorf("invalid status line %q", line)
	}
	length, chunked, err := c.readHeaders()
	if err != nil {
		return 0, nil, err
	}
	c.body = c.body[:0]
	switch {
	case chunked:
		err = c.readChunkedBody()
	case length > 0:
		err = c.readBodyBytes(length)
	case length < 0 && status != 204 && status != 304:
		return 0, nil, errors.New("response has no Content-Length and is not chunked")
	}
	return status, c.body, err
}

func (c *Conn) readLine() ([]byte, error) {
	line, err := c.r.ReadSlice('\n')
	if err != nil {
		return nil, err
	}
	return bytes.TrimRight(line, "\r\n"), nil
}

// readHeaders reads up to the empty line. length is -1 if the response has no Content-Length.
func (c *Conn) readHeaders() (length int, chunked bool, err error) {
	length = -1
	for {
		line, err := c.readLine()
		if err != nil {
			return 0, false, err
		}
		if len(line) == 0 {
			return length, chunked, nil
		}
		name, value, _ := bytes.Cut(line, []byte(":"))
		value = bytes.TrimSpace(value)
		switch {
		case equalFold(name, "content-length"):
			if length, err = strconv.Atoi(string(value)); err != nil || length < 0 {
				return 0, false, fmt.Errorf("invalid header %q", line)
			}
		case equalFold(name, "transfer-encoding"):
			chunked = equalFold(value, "chunked")
		case equalFold(name, "connection"):
			c.close = equalFold(value, "close")
		case equalFold(name, "x-consul-index"):
			c.index, _ = strconv.ParseUint(string(value), 10, 64) // 0 is no valid index
		}
	}
}

func equalFold(b []byte, lower string) bool {
	return len(b) == len(lower) && bytes.EqualFold(b, []byte(lower))
}

func (c *Conn) readBodyBytes(n int) error {
	at := len(c.body)
	for cap(c.body) < at+n {
		c.body = append(c.body[:cap(c.body)], 0)
	}
	c.body = c.body[:at+n]
	_, err := io.ReadFull(c.r, c.body[at:])
	return err
}

func (c *Conn) readChunkedBody() error {
	for {
		line, err := c.readLine()
		if err != nil {
			return err
		}
		size, _, _ := bytes.Cut(line, []byte(";"))
		n, err := strconv.ParseUint(string(size), 16, 31)
		if err != nil {
			return fmt.Errorf("invalid chunk size %q", line)
		}
		if n > 0 {
			if err := c.readBodyBytes(int(n)); err != nil {
				return err
			}
		}
		if line, err = c.readLine(); err != nil {
			return err
		}
		if len(line) != 0 {
			return fmt.Errorf("unexpected data after chunk: %q", line)
		}
		if n == 0 {
			return nil
		}
	}
}
