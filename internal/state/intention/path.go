package intention

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
)

// NormalizePath returns the normalized path, without its query string. If proxies reject the path, it returns the
// reason.
//
// By default, escaped letters, digits and "-._~" are decoded once, a backslash becomes a slash, and "." and ".." are
// resolved. The options change what happens with escaped and repeated slashes.
//
// Source: RFC 3986, sections 5.2.4 and 6.2.2; the public documentation of Envoy's path normalization.
func NormalizePath(path string, n entry.RequestNormalization) (normal, problem string) {
	path, _, _ = strings.Cut(path, "?")
	if !strings.HasPrefix(path, "/") {
		return "", "the path does not start with a slash"
	}
	for i := range len(path) {
		switch c := path[i]; {
		case c <= ' ' || c >= 0x7f || c == '#':
			return "", "the path contains a character that must be percent-encoded"
		case c == '%' && (i+2 >= len(path) || hexDigitValue(path[i+1]) < 0 || hexDigitValue(path[i+2]) < 0):
			return "", "the path contains an invalid percent-encoding"
		case c == '%' && path[i+1:i+3] == "00":
			return "", "the path contains an encoded null byte"
		}
	}
	if escapedSlash.Replace(path) != path {
		switch n.PathWithEscapedSlashesAction {
		case "REJECT_REQUEST":
			return "", "the path contains an encoded slash"
		case "UNESCAPE_AND_FORWARD", "UNESCAPE_AND_REDIRECT": // clients follow the redirect
			path = escapedSlash.Replace(path)
		}
	}
	if !n.InsecureDisablePathNormalization {
		path = removeDotSegments(strings.ReplaceAll(decodeUnreserved(path), `\`, "/"))
	}
	if n.MergeSlashes {
		var b strings.Builder
		for i := range len(path) {
			if i == 0 || path[i] != '/' || path[i-1] != '/' {
				b.WriteByte(path[i])
			}
		}
		path = b.String()
	}
	return path, ""
}

// escapedSlash decodes slashes and backslashes.
var escapedSlash = strings.NewReplacer("%2f", "/", "%2F", "/", "%5c", `\`, "%5C", `\`)

// decodeUnreserved decodes the characters that never need an encoding. Others keep theirs: a second decoding would find
// other characters.
func decodeUnreserved(path string) string {
	var b strings.Builder
	for i := 0; i < len(path); i++ {
		if path[i] == '%' {
			if c := byte(hexDigitValue(path[i+1])<<4 | hexDigitValue(path[i+2])); isUnreserved(c) {
				b.WriteByte(c)
				i += 2
				continue
			}
		}
		b.WriteByte(path[i])
	}
	return b.String()
}

func isUnreserved(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || strings.IndexByte("-._~", c) >= 0
}

// hexDigitValue returns the value of a hexadecimal digit, or -1.
func hexDigitValue(c byte) int { return strings.IndexByte("0123456789abcdef", c|0x20) }

// removeDotSegments removes the segments "." and "..", the latter with the segment before them. A path that ends in one
// keeps its last slash.
func removeDotSegments(path string) string {
	segments := strings.Split(path, "/")[1:]
	kept := make([]string, 0, len(segments))
	for i, s := range segments {
		if s != "." && s != ".." {
			kept = append(kept, s)
			continue
		}
		if s == ".." && len(kept) > 0 {
			kept = kept[:len(kept)-1]
		}
		if i == len(segments)-1 {
			kept = append(kept, "")
		}
	}
	return "/" + strings.Join(kept, "/")
}
