package eventapi

//go:generate go tool -modfile=../../../../scripts/tools/go.mod msgp -file message.go -o message_gen.go -io=false -tests=false -unexported

// message is the payload of the gossip event that carries an event. Gossip limits its size, so the names
// of the fields are short.
type message struct {
	ID      [16]byte `msg:"i"`
	Payload []byte   `msg:"p,omitempty"`
	Node    string   `msg:"n,omitempty"`
	Service string   `msg:"s,omitempty"`
	Tag     string   `msg:"t,omitempty"`
}
