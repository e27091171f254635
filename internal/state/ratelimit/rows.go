package ratelimit

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file rows.go -o rows_gen.go -io=false -tests=false

// Limit is a row of the table. Either Token or Node is set.
type Limit struct {
	// Token is an AccessorID.
	Token string `msg:"t,omitempty"`
	// Digest identifies the token's secret; see [Digest].
	Digest string `msg:"h,omitempty"`
	// Guessable means that the secret is short enough to be found from Digest.
	Guessable bool `msg:"g,omitempty"`
	// Description is that of the token when the limit was set.
	Description string `msg:"d,omitempty"`
	// Node is a node name.
	Node string `msg:"n,omitempty"`
	// Rate is in requests per second.
	Rate float64 `msg:"r"`
	// Expires is a Unix time in nanoseconds.
	Expires int64 `msg:"e"`
}

// Change is the body of the log entry that sets or lifts a limit. It also removes the limits that have expired.
type Change struct {
	Limit Limit `msg:"l"`
	// Lift removes the limit on Limit's token or node.
	Lift bool `msg:"x,omitempty"`
	// Managers is set if the token is a management token, and lists it along with others. At least one of them must
	// remain without a limit.
	Managers []string `msg:"m,omitempty"`
	// Now is the time of the proposal, a Unix time in nanoseconds.
	Now int64 `msg:"t"`
}
