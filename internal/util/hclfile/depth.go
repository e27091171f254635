package hclfile

import (
	"strings"

	"github.com/hashicorp/hcl/hcl/scanner"
	"github.com/hashicorp/hcl/hcl/token"
	jsonscanner "github.com/hashicorp/hcl/json/scanner"
	jsontoken "github.com/hashicorp/hcl/json/token"
)

// BracketDepth returns the deepest nesting of brackets and braces in HCL or JSON, in linear time. Use it to reject
// untrusted text before parsing it, which can take exponential time. It uses the parser's own scanners, so that no
// string, comment or heredoc can hide brackets from it.
func BracketDepth(text string) (deepest int) {
	defer func() { _ = recover() }() // the scanners panic on some malformed text, and so will the parser, at the same place
	open := 0
	count := func(symbol string) {
		switch symbol {
		case "[", "{":
			open++
			deepest = max(deepest, open)
		case "]", "}":
			open = max(open-1, 0)
		}
	}
	if strings.HasPrefix(strings.TrimSpace(text), "{") {
		s := jsonscanner.New([]byte(text))
		s.Error = func(jsontoken.Pos, string) {}
		for t := s.Scan(); t.Type != jsontoken.EOF; t = s.Scan() {
			count(t.Text)
		}
		return deepest
	}
	s := scanner.New([]byte(strings.ReplaceAll(text, "\r\n", "\n"))) // as the parser does
	s.Error = func(token.Pos, string) {}
	for t := s.Scan(); t.Type != token.EOF; t = s.Scan() {
		count(t.Text)
	}
	return deepest
}
