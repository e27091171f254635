package ui

import "strings"

// Query is a case-insensitive search for names. Each of its words must match. A name that matches a query also matches
// every prefix of it. The zero Query matches all names.
type Query struct{ words []string } // lower case

// ParseQuery parses a typed text. Every text is valid.
func ParseQuery(text string) Query { return Query{strings.Fields(strings.ToLower(text))} }

// Rank describes how well a name matches, the best first.
type Rank uint8

// The ranks.
const (
	MatchExact      Rank = iota // the name is the word
	MatchPrefix                 // the name begins with the word
	MatchWordPrefix             // a word of the name begins with it
	MatchSubstring              // the name contains it
	MatchFuzzy                  // the name contains its letters in order, starting at a word boundary
	NoMatch                     // none of these
)

// Rank returns the rank of the query word that matches name worst. It does not allocate if name is ASCII.
func (q Query) Rank(name string) Rank {
	if !isPrintableASCII(name) {
		name = strings.ToLower(name)
	}
	worst := MatchExact
	for _, w := range q.words {
		worst = max(worst, rankWord(name, w))
	}
	return worst
}

func rankWord(name, word string) Rank {
	best, start := NoMatch, -1 // start is the first word of the name with the same first letter
	for i := 0; i < len(name); i++ {
		if lowerByte(name[i]) != word[0] {
			continue
		}
		begins := i == 0 || !isWordByte(name[i-1])
		if begins && start < 0 {
			start = i
		}
		switch {
		case !hasLowerPrefix(name[i:], word):
		case i == 0 && len(name) == len(word):
			return MatchExact
		case i == 0:
			return MatchPrefix
		case begins:
			return MatchWordPrefix // a better rank would have matched at index 0
		default:
			best = MatchSubstring
		}
	}
	if best == NoMatch && start >= 0 && matchesFuzzy(name[start:], word) {
		return MatchFuzzy
	}
	return best
}

func hasLowerPrefix(s, lower string) bool {
	if len(s) < len(lower) {
		return false
	}
	for i := range len(lower) {
		if lowerByte(s[i]) != lower[i] {
			return false
		}
	}
	return true
}

// isWordByte reports whether c belongs to a word, rather than separating two words.
func isWordByte(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c >= 0x80
}
