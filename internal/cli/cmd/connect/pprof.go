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

// Default CPU profile duration and request header timeout of the pprof server.
const (
	defaultProfileDuration = 30 * time.Second
	readHeaderTimeout      = 10 * time.Second
)

// startPprofServer serves this process's profiles at the paths that `go tool pprof` expects, until ctx is done. It
// avoids net/http/pprof, which registers its handlers globally.
func startPprofServer(ctx context.Context, address string) (wait func(), err error) {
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
		d := defaultProfileDuration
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
	s := &http.Server{Handler: mux, ReadHeaderTimeout: readHeaderTimeout, BaseContext: func(net.Listener) context.Context { return ctx }}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = s.Serve(l) // returns when s is closed
	}()
	stop := context.AfterFunc(ctx, func() { _ = s.Close() })
	return func() {
		if stop() {
			_ = s.Close()
		}
		<-done
	}, nil
}
