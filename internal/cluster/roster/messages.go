package roster

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file messages.go -unexported -o messages_gen.go -io=false -tests=false

// describeRequest requests a server's description.
type describeRequest struct{}

// description is a server's own gossip member, which the other members cannot change.
type description struct {
	Name        string            `msg:"n"`
	Addr        string            `msg:"a"` // IP address
	Port        uint16            `msg:"p"` // gossip port
	Tags        map[string]string `msg:"t"`
	Status      int               `msg:"s"` // a gossip.Status
	ProtocolMin uint8             `msg:"v0"`
	ProtocolMax uint8             `msg:"v1"`
	ProtocolCur uint8             `msg:"v"`
	// Peers is the server's Raft configuration. From it a client agent learns of servers that gossip hides.
	Peers []Peer `msg:"r,omitempty"`
}

// Peer is a server in the Raft configuration.
type Peer struct {
	ID   string `msg:"i"`
	Addr string `msg:"a"` // host:port
}
