package connect

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"runtime/pprof"
	"strconv"
	"time"
)

// profileTime is the default duration of a processor profile, and headerTimeout the time for the header of a request.
const (
	profileTime   = 30 * time.Second
	headerTimeout = 10 * time.Second
)

// serveProfiles serves the profiles of this process until ctx ends, at the paths that `go tool pprof` knows. It does not use
// net/http/pprof, which registers itself in a global variable.
func serveProfiles(ctx context.Context, address string) (wait func(), err error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /debug/pprof/{name}", func(w http.ResponseWriter, r *http.Request) {
		name := r.PathValue("name")
		if p := pprof.Lookup(name); p != nil {
			debug, _ := strconv.Atoi(r.FormValue("debug")) // invalid values are 0, as in net/http/pprof
			_ = p.WriteTo(w, debug)                        // fails if the client has disconnected
			return
		}
		if name != "profile" {
			http.NotFound(w, r)
			return
		}
		d := profileTime
		if seconds, err := strconv.Atoi(r.FormValue("seconds")); err == nil && seconds > 0 {
			d = time.Duration(seconds) * time.Second
		}
		if err := pprof.StartCPUProfile(w); err != nil {
			http.Error(w, fmt.Sprintf("another profile is running: %v", err), http.StatusConflict)
			return
		}
		defer pprof.StopCPUProfile()
		select {
		case <-time.After(d):
		case <-r.Context().Done():
		}
	})
	s := &http.Server{Handler: mux, ReadHeaderTimeout: headerTimeout, BaseContext: func(net.Listener) context.Context { return ctx }}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = s.Serve(l) // ends when it is closed
	}()
	stop := context.AfterFunc(ctx, func() { _ = s.Close() })
	return func() {
		if stop() {
			_ = s.Close()
		}
		<-ended
	}, nil
}
