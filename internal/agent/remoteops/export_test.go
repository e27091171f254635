package remoteops

import "context"

// Follow calls receive with the log lines of a node.
func (a *API) Follow(ctx context.Context, node string, receive func(lines []byte) error) error {
	return a.do(ctx, &Request{Act: monitor, Node: node, Level: "DEBUG"}, func(p *Part) error { return receive(p.Lines) })
}
