// Package names validates the names of policies, roles, auth methods and identities. Servers reject invalid names, and
// commands check them before they change anything.
package names

import "strings"

// Maximum sizes of names in bytes.
const (
	MaxBytes           = 256
	MaxAuthMethodBytes = 128
)

// ValidPolicy reports whether a policy can have this name. It may contain one "/", as those of built-in policies do.
func ValidPolicy(name string) bool {
	return len(name) <= MaxBytes && hasOnlyNameChars(strings.Replace(name, "/", "", 1)) && !strings.HasPrefix(name, "/")
}

// ValidRole reports whether a role can have this name.
func ValidRole(name string) bool { return len(name) <= MaxBytes && hasOnlyNameChars(name) }

// ValidAuthMethod reports whether an auth method can have this name.
func ValidAuthMethod(name string) bool {
	return len(name) <= MaxAuthMethodBytes && hasOnlyNameChars(name)
}

// ValidIdentity reports whether the service or node of an identity can have this name.
func ValidIdentity(name string) bool {
	return len(name) <= MaxBytes && hasOnlyNameChars(name) && strings.ToLower(name) == name && !strings.ContainsAny(name[:1]+name[len(name)-1:], "-_")
}

// hasOnlyNameChars reports whether a name is not empty, and all its characters are letters, digits, "-" or "_".
func hasOnlyNameChars(name string) bool {
	return name != "" && !strings.ContainsFunc(name, func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '-' || r == '_')
	})
}
