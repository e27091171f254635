package ui

import "strings"

// Filter selects rows by words, all of which must match. A word matches if any column contains it,
// ignoring case. Prefixes change this:
//
//	!word      no column contains it
//	~word      a column contains its letters in this order, with any others between them
//	col:word   the column whose title begins with col contains it
//
// They can be combined, as in !status:~pss. The empty filter matches all rows.
type Filter struct {
	text  string
	terms []term
}

type term struct {
	text          string // lower case
	column        string // lower case; empty means all columns
	invert, fuzzy bool
}

// ParseFilter parses a filter. Every text is valid.
func ParseFilter(text string) Filter {
	f := Filter{text: text}
	for word := range strings.FieldsSeq(strings.ToLower(text)) {
		var t term
		word, t.invert = cutOperator(word, "!")
		if col, rest, ok := strings.Cut(word, ":"); ok && col != "" {
			t.column, word = col, rest
		}
		t.text, t.fuzzy = cutOperator(word, "~")
		if t.text != "" {
			f.terms = append(f.terms, t)
		}
	}
	return f
}

func cutOperator(s, prefix string) (rest string, found bool) {
	rest = strings.TrimPrefix(s, prefix)
	return rest, len(rest) < len(s)
}

// String returns the text of the filter.
func (f Filter) String() string { return f.text }

// IsEmpty reports whether the filter matches all rows.
func (f Filter) IsEmpty() bool { return len(f.terms) == 0 }

// Match reports whether a row with n cells matches.
func (f Filter) Match(n int, title, cell func(i int) string) bool {
	for _, t := range f.terms {
		found := false
		for i := 0; i < n && !found; i++ {
			found = t.appliesToColumn(title(i)) && t.matchesText(cell(i))
		}
		// A word with a colon may also be part of a text, such as an address, if there is no such
		// column.
		if !found && t.column != "" && !t.hasMatchingColumn(n, title) {
			whole := term{text: t.column + ":" + t.text}
			for i := 0; i < n && !found; i++ {
				found = whole.matchesText(cell(i))
			}
		}
		if found == t.invert {
			return false
		}
	}
	return true
}

func (t term) appliesToColumn(title string) bool {
	return t.column == "" || hasFoldPrefix(title, t.column)
}

func (t term) hasMatchingColumn(n int, title func(int) string) bool {
	for i := range n {
		if hasFoldPrefix(title(i), t.column) {
			return true
		}
	}
	return false
}

func (t term) matchesText(text string) bool {
	if t.fuzzy {
		return matchesFuzzy(text, t.text)
	}
	return containsFold(text, t.text)
}

func hasFoldPrefix(s, lower string) bool {
	return len(s) >= len(lower) && strings.EqualFold(s[:len(lower)], lower)
}

// containsFold reports whether s contains lower, ignoring the case of s. It does not allocate if s
// is ASCII.
func containsFold(s, lower string) bool {
	if !isPrintableASCII(s) {
		return strings.Contains(strings.ToLower(s), lower)
	}
	n := len(lower)
	for i := 0; i+n <= len(s); i++ {
		j := 0
		for j < n && lowerByte(s[i+j]) == lower[j] {
			j++
		}
		if j == n {
			return true
		}
	}
	return false
}

// matchesFuzzy reports whether s contains the bytes of lower in this order.
func matchesFuzzy(s, lower string) bool {
	j := 0
	for i := 0; i < len(s) && j < len(lower); i++ {
		if lowerByte(s[i]) == lower[j] {
			j++
		}
	}
	return j == len(lower)
}

func lowerByte(c byte) byte {
	if c >= 'A' && c <= 'Z' {
		return c + 'a' - 'A'
	}
	return c
}
