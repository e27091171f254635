// Package names defines which names policies, roles, auth methods and identities may have. Servers refuse other names, and
// commands check them before they change anything.
package names

import "strings"

// Maximum sizes of names in bytes.
const (
	MaxBytes           = 256
	MaxAuthMethodBytes = 128
)

// Policy reports whether a policy can have this name. It may contain one "/", as those of built-in policies do.
func Policy(name string) bool {
	return len(name) <= MaxBytes && letters(strings.Replace(name, "/", "", 1)) && !strings.HasPrefix(name, "/") && !strings.HasSuffix(name, "/")
}

// Role reports whether a role can have this name.
func Role(name string) bool { return len(name) <= MaxBytes && letters(name) }

// AuthMethod reports whether an auth method can have this name.
func AuthMethod(name string) bool { return len(name) <= MaxAuthMethodBytes && letters(name) }

// Identity reports whether the service or node of an identity can have this name.
func Identity(name string) bool {
	return len(name) <= MaxBytes && letters(name) && strings.ToLower(name) == name && !strings.ContainsAny(name[:1]+name[len(name)-1:], "-_")
}

// letters reports whether a name is not empty, and all its characters are letters, digits, "-" or "_".
func letters(name string) bool {
	return name != "" && !strings.ContainsFunc(name, func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '-' || r == '_')
	})
}
