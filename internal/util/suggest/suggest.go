// Package suggest finds the names that an operator probably meant by a mistyped one.
package suggest

import "strings"

// maxLength is the length in bytes above which names are not compared, because computing the distance is quadratic.
const maxLength = 100

// EditDistance returns the number of insertions, deletions, replacements and transpositions of bytes that
// turn a into b. If either is longer than 100 bytes, it returns 100.
func EditDistance(a, b string) int {
	if len(a) > maxLength || len(b) > maxLength {
		return maxLength
	}
	before, prev := []int{}, make([]int, len(b)+1)
	for j := range prev {
		prev[j] = j
	}
	for i := 1; i <= len(a); i++ {
		cur := make([]int, len(b)+1)
		cur[0] = i
		for j := 1; j <= len(b); j++ {
			same := 1
			if a[i-1] == b[j-1] {
				same = 0
			}
			cur[j] = min(prev[j]+1, cur[j-1]+1, prev[j-1]+same)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				cur[j] = min(cur[j], before[j-2]+1)
			}
		}
		before, prev = prev, cur
	}
	return prev[len(b)]
}

// IsSimilar reports whether typed is a prefix of name or within an edit distance of two, or of one for
// short names. The shortest names, such as kv, must also have the same first letter, because the
// distance between any two of them is small.
func IsSimilar(typed, name string) bool {
	switch {
	case typed == "" || name == "":
		return false
	case len(typed) > 2 && strings.HasPrefix(name, typed):
		return true
	case len(name) < 3:
		return typed[0] == name[0] && EditDistance(typed, name) <= 1
	}
	return EditDistance(typed, name) <= min(2, len(name)/3)
}

// Hint returns an error message suffix that lists the words similar to typed, or "" if there are none. For words of the
// form NAME=VALUE only NAME is compared.
func Hint(typed string, words []string) string {
	var near []string
	for _, w := range words {
		if w, _, _ = strings.Cut(w, "="); IsSimilar(typed, w) {
			near = append(near, w)
		}
	}
	return DidYouMean(near)
}

// DidYouMean returns an error message suffix that suggests names, or "" if there are none.
func DidYouMean(names []string) string {
	if len(names) == 0 {
		return ""
	}
	return "; did you mean " + strings.Join(names, " or ") + "?"
}
