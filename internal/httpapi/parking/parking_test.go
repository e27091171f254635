//go:build linux

package parking_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi/parking"
)

// lot is a Lot with a way to connect to it.
type lot struct {
	*parking.Lot
	t  *testing.T
	ln net.Listener
	// continued receives connections whose wait is over.
	continued chan *parking.Conn
}

func newLot(t *testing.T) *lot {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := &lot{parking.NewLot(time.Hour), t, ln, make(chan *parking.Conn, 1000)}
	t.Cleanup(func() {
		ln.Close()
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	return l
}

// connect returns both ends of a new connection.
func (l *lot) connect() (client net.Conn, server *parking.Conn) {
	l.t.Helper()
	client, err := net.Dial("tcp", l.ln.Addr().String())
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() { client.Close() })
	c, err := l.ln.Accept()
	if err != nil {
		l.t.Fatal(err)
	}
	return client, l.WrapConn(c, c).(*parking.Conn)
}

// park parks a connection and returns a channel that is closed at its End.
func (l *lot) park(c *parking.Conn, until time.Time, changes ...<-chan struct{}) <-chan struct{} {
	l.t.Helper()
	ended := make(chan struct{})
	w := parking.Wait{
		Changes: parking.Changes{}, Until: until,
		Continue: func(*parking.Change) {
			<-ended // was called before
			l.continued <- c
		},
		End: func() { close(ended) }, // a second call would panic
	}
	for _, c := range changes {
		w.Changes[c] = struct{}{}
	}
	if !c.BeginPark(w.Changes) {
		l.t.Fatal("the connection cannot be parked")
	}
	c.Park(w)
	return ended
}

// accept returns the next connection that returns to net/http.
func (l *lot) accept() *parking.Conn {
	l.t.Helper()
	c, err := l.Accept()
	if err != nil {
		l.t.Fatal(err)
	}
	return c.(*parking.Conn)
}

func inAnHour() time.Time { return time.Now().Add(time.Hour) }

func TestChangeResumesAllWaiters(t *testing.T) {
	l := newLot(t)
	a, b, other := make(chan struct{}), make(chan struct{}), make(chan struct{})
	const n = 300
	waiting := map[*parking.Conn]bool{}
	for range n {
		_, c := l.connect()
		l.park(c, inAnHour(), a, b)
		waiting[c] = true
	}
	_, stays := l.connect()
	ended := l.park(stays, inAnHour(), a, other)
	close(b)
	for range n {
		c := <-l.continued
		if !waiting[c] {
			t.Fatal("got a connection that does not wait for the change, or one twice")
		}
		delete(waiting, c)
	}
	select {
	case <-ended:
		t.Error("a wait ended without a change")
	default:
	}
}

// TestSlowConnections blocks more connections than may resume concurrently.
func TestSlowConnections(t *testing.T) {
	l := newLot(t)
	change, end := make(chan struct{}), make(chan struct{})
	defer close(end)
	began := make(chan struct{}, 300)
	for range 300 {
		_, c := l.connect()
		if !c.BeginPark(nil) {
			t.Fatal("the connection cannot be parked")
		}
		c.Park(parking.Wait{Changes: parking.Changes{change: {}}, Until: inAnHour(), End: func() {}, Continue: func(*parking.Change) {
			began <- struct{}{}
			<-end
		}})
	}
	close(change)
	for range 300 {
		<-began
	}
}

func TestReturnToTheServer(t *testing.T) {
	l := newLot(t)
	client, c := l.connect()
	l.park(c, time.Now())
	if <-l.continued != c {
		t.Fatal("got another connection")
	}
	c.ReturnToServer([]byte("request\n"), "note")
	if l.accept() != c {
		t.Fatal("got another connection")
	}
	if state := c.TakeResumeState(); state != "note" || c.TakeResumeState() != nil {
		t.Errorf("got the note %v, want it once", state)
	}
	r := bufio.NewReader(c)
	read := func(want string) {
		t.Helper()
		if got, err := r.ReadString('\n'); got != want || err != nil {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
	read("request\n")

	l.park(c, time.Now())
	<-l.continued
	c.AwaitRequest()
	if _, err := io.WriteString(client, "next\n"); err != nil {
		t.Fatal(err)
	}
	if l.accept() != c || c.TakeResumeState() != nil {
		t.Fatal("got another connection or a note")
	}
	read("next\n")
}

func TestWaitTimesOut(t *testing.T) {
	l := newLot(t)
	_, c := l.connect()
	for range 3 { // a connection can be parked again
		until := time.Now().Add(10 * time.Millisecond)
		l.park(c, until, make(chan struct{}))
		if got := <-l.continued; got != c || time.Now().Before(until) {
			t.Fatal("got another connection, or it continued too early")
		}
	}
}

func TestDisconnectedClientIsNoticed(t *testing.T) {
	l := newLot(t)
	change := make(chan struct{})
	client, c := l.connect()
	ended := l.park(c, inAnHour(), change)
	client.Close()
	<-ended
	// Another client disconnects before its connection is parked for the second time.
	client, c = l.connect()
	l.park(c, time.Now(), change)
	if <-l.continued != c {
		t.Fatal("got another connection")
	}
	client.Close()
	if _, err := io.Copy(io.Discard, c); err != nil {
		t.Fatal(err)
	}
	<-l.park(c, inAnHour(), change)
}

func TestDrain(t *testing.T) {
	l := newLot(t)
	_, c := l.connect()
	_, late := l.connect()
	idle, awaits := l.connect()
	l.park(awaits, time.Now())
	<-l.continued
	awaits.AwaitRequest()
	l.park(c, inAnHour(), make(chan struct{}))
	if !late.BeginPark(nil) {
		t.Fatal("a connection cannot be parked")
	}
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		if err := l.Drain(t.Context()); err != nil {
			t.Error(err)
		}
	}()
	<-l.continued
	if n, err := idle.Read(make([]byte, 1)); n != 0 || !errors.Is(err, io.EOF) {
		t.Errorf("the client of an idle connection: got %d bytes, %v", n, err)
	}
	late.Park(parking.Wait{Until: inAnHour(), End: func() {}, Continue: func(*parking.Change) { late.ReturnToServer(nil, nil) }})
	if l.accept() != late {
		t.Fatal("got another connection")
	}
	select {
	case <-drained:
		t.Error("Drain has not waited for a request that is not being answered yet")
	default:
	}
	over, cancel := context.WithCancel(t.Context())
	cancel()
	if err := l.Drain(over); !errors.Is(err, context.Canceled) {
		t.Errorf("Drain at the end of its time: got %v", err)
	}
	late.MarkRequestRead()
	<-drained
	if c.BeginPark(nil) {
		t.Error("a connection can be parked after Drain")
	}
	l.Close()
	if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("after Close: got %v", err)
	}
}
