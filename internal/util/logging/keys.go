package logging

// Attribute keys, so that a value has the same name in every line.
const (
	// KeyComponent is the component that logs, such as "agent.server.raft". It is printed before
	// the message instead of as key=value.
	KeyComponent = "component"

	KeyAddress       = "address"
	KeyCheck         = "check"
	KeyDuration      = "duration"
	KeyError         = "error"
	KeyFile          = "file"
	KeyIndex         = "index"
	KeyKey           = "key" // the name of a KV entry, never its value
	KeyLeader        = "leader"
	KeyMethod        = "method"
	KeyNode          = "node"
	KeyNodeID        = "node_id"
	KeyComponentName = "name"
	KeyPath          = "path"
	KeyReason        = "reason"
	KeyRemote        = "from"
	KeyServer        = "server"
	KeyService       = "service"
	KeySession       = "session"
	KeyStatus        = "status"
	KeyTerm          = "term"
)
