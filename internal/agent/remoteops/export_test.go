package remoteops

import "context"

// StreamLog calls receive with the log lines of a node.
func (a *API) StreamLog(ctx context.Context, node string, receive func(lines []byte) error) error {
	return a.performOnNode(ctx, &Request{Operation: opMonitor, Node: node, Level: "DEBUG"}, func(p *ResponseChunk) error { return receive(p.Lines) })
}
