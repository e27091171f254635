package failure

import "strings"

// Response headers in which an agent reports the kind of a failure.
const (
	// KindHeader contains the name of the kind if the status does not determine it.
	KindHeader = "X-Ctl-Kind"
	// OutcomeHeader contains "unknown" if the outcome of a write is unknown.
	OutcomeHeader = "X-Ctl-Outcome"
)

// KindOfResponse returns the kind of a failed HTTP response. header returns the value of a header, and text is the
// body.
//
// A ctl agent reports the kind in the headers or through the status. Consul agents return 500 for several kinds and
// distinguish them only by the error message, which is used if there is no header.
func KindOfResponse(status int, header func(name string) string, text string) Kind {
	if header(OutcomeHeader) == "unknown" {
		return OutcomeUnknown
	}
	if k, ok := ParseKind(header(KindHeader)); ok {
		return k
	}
	if status == Internal.HTTPStatus() {
		for _, known := range []struct {
			text string
			kind Kind
		}{{TextNoLeader, NoLeader}, {TextNoServers, NoLeader}, {TextNoPath, NoPath}} {
			if strings.Contains(text, known.text) {
				return known.kind
			}
		}
	}
	return KindOfStatus(status)
}
