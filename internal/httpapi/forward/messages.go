package forward

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file messages.go -unexported -o messages_gen.go -io=false -tests=false

// awaitRequest describes what requests are waiting for.
type awaitRequest struct {
	// Datacenter is empty for the receiver's.
	Datacenter string `msg:"d,omitempty"`
	// Need is an httpapi.Need.
	Need uint8 `msg:"n"`
	// Background marks requests that can be delayed so that they do not all arrive at once.
	Background bool `msg:"b,omitempty"`
}

// awaitResponse reports that the requests can be retried.
type awaitResponse struct{}
