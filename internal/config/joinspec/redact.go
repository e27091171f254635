package joinspec

import (
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
)

const (
	// redactedText replaces a secret.
	redactedText = "hidden"
	// minSecretLength is the minimum length of a string that RedactSecrets replaces. Replacing shorter text would make
	// most errors unreadable.
	minSecretLength = 4
)

var (
	// secretPart matches the parts of a secret that are unchanged by URL escaping or quoting.
	secretPart = lazyregexp.New(`[\pL\pN]+`)
	// optionName matches the option at the start of a word: --name, or -n before a value.
	optionName = lazyregexp.New(`^(--?[\pL_-]+$|-\pL)`)
	// plainWord matches words that are probably prose or script commands, not secrets.
	plainWord = lazyregexp.New(`^[a-z]+[,;]?$`)
)

// RedactSecrets returns text without the entry's secrets, which providers may echo in their errors.
//
// In a command, any argument may be a secret, whatever its name. RedactSecrets keeps the names, the values of names
// that providers use for public data, and plain words that are not an option's value.
func (e Entry) RedactSecrets(text string) string {
	var secrets []string
	for _, a := range e.arguments {
		if slices.Contains(providers[e.Provider()].secret, a.name) {
			secrets = append(secrets, a.value)
		}
	}
	command := e.Command()
	arguments := command[min(1, len(command)):]
	secrets = append(secrets, possiblySecretWords(arguments)...)
	secrets = append(secrets, secretPart().FindAllString(strings.Join(secrets, " "), -1)...)
	for _, a := range arguments {
		if strings.Contains(a, " ") { // in quotes: the words belong together
			_, value, _ := strings.Cut(a, "=")
			secrets = append(secrets, a, value)
		}
	}
	// The longest first, because one may be part of another.
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	var pairs []string
	for _, s := range secrets {
		if len(s) >= minSecretLength {
			pairs = append(pairs, s, redactedText)
		}
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

// possiblySecretWords returns the words of a command's arguments that may be secret.
func possiblySecretWords(arguments []string) []string {
	var secrets []string
	afterOption := false
	for word := range strings.FieldsSeq(strings.Join(arguments, " ")) {
		name, value, named := strings.Cut(strings.TrimRight(word, "="), "=") // base64 may end with "="
		switch {
		case named && !isNonSecretArgName(name):
			secrets = append(secrets, value)
		case !named && (afterOption || !plainWord().MatchString(word)):
			secrets = append(secrets, optionName().ReplaceAllString(word, ""))
		}
		afterOption = !named && strings.HasPrefix(word, "-")
	}
	return secrets
}

// isNonSecretArgName reports whether providers use a name for data that is not secret.
func isNonSecretArgName(name string) bool {
	name = strings.ReplaceAll(strings.TrimLeft(name, "-"), "-", "_")
	if name == "provider" {
		return true
	}
	for _, p := range providers {
		if name != "command" && slices.Contains(p.public, name) {
			return true
		}
	}
	return false
}
