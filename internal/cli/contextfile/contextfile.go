// Package contextfile stores the operator's contexts: named clusters, each with its agent addresses, token source, TLS
// files and write protection. They are stored in one JSON file, which only this package reads and writes.
//
// It does not connect to agents or run commands. The file is private (0600) and replaced atomically, so a crash never
// leaves a partial file. An unknown field is an error, reported with its line, because a mistyped "readonly" would
// leave a cluster unprotected. A token is stored only on explicit request.
package contextfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
	"github.com/ctl-sh/ctl/internal/util/outfile"
)

// Context describes how to connect to one cluster.
type Context struct {
	// Addresses of agents, in the form of --http-addr. If one cannot be reached, the next is tried.
	// Never empty.
	Addresses []string `json:"addresses"`
	// Datacenter to query; empty means the agent's own.
	Datacenter string `json:"datacenter,omitempty"`
	// At most one of these three is set: the source of the token. Token is the secret itself,
	// unencrypted.
	TokenFile    string `json:"token_file,omitempty"`
	TokenCommand string `json:"token_command,omitempty"`
	Token        string `json:"token,omitempty"`
	// TLS settings: trusted CAs, client certificate and expected server name. SkipVerify accepts any certificate.
	CAFile        string `json:"ca_file,omitempty"`
	CAPath        string `json:"ca_path,omitempty"`
	ClientCert    string `json:"client_cert,omitempty"`
	ClientKey     string `json:"client_key,omitempty"`
	TLSServerName string `json:"tls_server_name,omitempty"`
	SkipVerify    bool   `json:"skip_verify,omitempty"`
	// ReadOnly rejects every command that makes changes.
	ReadOnly bool `json:"readonly,omitempty"`
	// Protected requires the context's name to be typed before every change.
	Protected bool `json:"protected,omitempty"`
	// Color marks the context in the dashboard: one of Colors.
	Color string `json:"color,omitempty"`
}

// Colors returns the valid values of Color.
func Colors() []string {
	return []string{"red", "green", "yellow", "blue", "magenta", "cyan", "white"}
}

// File contains all contexts and the name of the current one.
type File struct {
	Current  string              `json:"current,omitempty"`
	Previous string              `json:"previous,omitempty"`
	Contexts map[string]*Context `json:"contexts"`
}

// Path returns the path of the file, in the directory given by XDG_CONFIG_HOME, else by APPDATA on
// Windows, else in ~/.config. It is empty if there is no home directory.
func Path(lookupEnv func(string) (string, bool)) string {
	for _, place := range []struct{ env, below string }{
		{"XDG_CONFIG_HOME", ""}, {"APPDATA", ""}, {"HOME", ".config"},
	} {
		if dir, ok := lookupEnv(place.env); ok && filepath.IsAbs(dir) {
			return filepath.Join(dir, place.below, "ctl", "config.json")
		}
	}
	return ""
}

// Load reads the file at path. A missing file contains no contexts. Errors include the file and the
// line.
func Load(path string) (*File, error) {
	f := &File{Contexts: map[string]*Context{}}
	if path == "" {
		return f, nil
	}
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return f, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read contexts: %w", err)
	}
	dec := json.NewDecoder(bytes.NewReader(data))
	dec.DisallowUnknownFields()
	if err := dec.Decode(f); err != nil {
		return nil, fmt.Errorf("%s:%d: %w; fix or remove the contexts file", path, errorLine(data, err, dec.InputOffset()), err)
	}
	if f.Contexts == nil {
		f.Contexts = map[string]*Context{}
	}
	for _, name := range f.Names() {
		c := f.Contexts[name]
		if c == nil {
			return nil, fmt.Errorf("%s: context %q is null; replace it with an object or remove it", path, name)
		}
		if err := errors.Join(ValidateName(name), c.Validate()); err != nil {
			return nil, fmt.Errorf("%s: context %q: %w", path, name, err)
		}
	}
	if f.Current != "" && f.Contexts[f.Current] == nil {
		return nil, fmt.Errorf("%s: the current context %q is not defined; select one with `ctl context use`", path, f.Current)
	}
	return f, nil
}

// errorLine returns the line of data at which decoding failed.
func errorLine(data []byte, err error, offset int64) int {
	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	switch {
	case errors.As(err, &syntax):
		offset = syntax.Offset
	case errors.As(err, &kind):
		offset = kind.Offset
	case errors.Is(err, io.ErrUnexpectedEOF):
		offset = int64(len(data))
	}
	return 1 + bytes.Count(data[:min(int(offset), len(data))], []byte("\n"))
}

// Save writes the file, readable only by its owner, and creates its directory if necessary. The old
// file is replaced only when the new one is complete.
func (f *File) Save(path string) error {
	if path == "" {
		return errors.New("cannot determine where to store the contexts file; set HOME or XDG_CONFIG_HOME")
	}
	data, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		return fmt.Errorf("encode contexts: %w", err)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return fmt.Errorf("write contexts: %w", err)
	}
	if err := outfile.WriteBytes(path, append(data, '\n')); err != nil {
		return fmt.Errorf("write contexts: %w", err)
	}
	return nil
}

// Names returns the names of all contexts, sorted.
func (f *File) Names() []string { return slices.Sorted(maps.Keys(f.Contexts)) }

// Get returns the named context, or an error if it does not exist.
func (f *File) Get(name string) (*Context, error) {
	if c := f.Contexts[name]; c != nil {
		return c, nil
	}
	if len(f.Contexts) == 0 {
		return nil, fmt.Errorf("context %q does not exist and no contexts are defined; create one with `ctl context add`", name)
	}
	return nil, fmt.Errorf("context %q does not exist; known contexts: %s", name, strings.Join(f.Names(), ", "))
}

// Use makes name the current context and records the old one as Previous.
func (f *File) Use(name string) error {
	if _, err := f.Get(name); err != nil {
		return err
	}
	if name != f.Current {
		f.Previous, f.Current = f.Current, name
	}
	return nil
}

// Remove deletes the named context. If it was the current one, no context is current afterwards.
func (f *File) Remove(name string) error {
	if _, err := f.Get(name); err != nil {
		return err
	}
	delete(f.Contexts, name)
	f.renameCurrentAndPrevious(name, "")
	return nil
}

// Rename renames the context from to the name to, which must not be in use.
func (f *File) Rename(from, to string) error {
	c, err := f.Get(from)
	if err != nil {
		return err
	}
	if err := ValidateName(to); err != nil {
		return err
	}
	if f.Contexts[to] != nil {
		return fmt.Errorf("context %q already exists", to)
	}
	delete(f.Contexts, from)
	f.Contexts[to] = c
	f.renameCurrentAndPrevious(from, to)
	return nil
}

func (f *File) renameCurrentAndPrevious(from, to string) {
	if f.Current == from {
		f.Current = to
	}
	if f.Previous == from {
		f.Previous = to
	}
}

var namePattern = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._@-]{0,63}$`)

// ValidateName returns an error if name is not valid. "true" and "false" are not, because --yes=true
// must not name a context.
func ValidateName(name string) error {
	if !namePattern().MatchString(name) || name == "true" || name == "false" {
		return fmt.Errorf("%q is not a valid context name: use up to 64 letters, digits and . _ @ -, starting with a letter or digit; true and false are not allowed", name)
	}
	return nil
}

// Validate validates the context itself, without reading files or connecting.
func (c *Context) Validate() error {
	var problems []error
	if len(c.Addresses) == 0 || slices.Contains(c.Addresses, "") {
		problems = append(problems, errors.New("addresses: at least one address is required, and addresses must not be empty"))
	}
	given := 0
	for _, s := range []string{c.Token, c.TokenFile, c.TokenCommand} {
		if s != "" {
			given++
		}
	}
	if given > 1 {
		problems = append(problems, errors.New("token_file, token_command and token are mutually exclusive"))
	}
	if (c.ClientCert == "") != (c.ClientKey == "") {
		problems = append(problems, errors.New("client_cert and client_key must be set together"))
	}
	if c.Color != "" && !slices.Contains(Colors(), c.Color) {
		problems = append(problems, fmt.Errorf("color %q is not one of: %s", c.Color, strings.Join(Colors(), ", ")))
	}
	return errors.Join(problems...)
}

// Settings returns the context's connection settings, keyed by the setting names of package agentconn. Unset settings
// are omitted.
func (c *Context) Settings() map[string]string {
	all := map[string]string{
		"http-addr": c.Addresses[0], "datacenter": c.Datacenter,
		"token": c.Token, "token-file": c.TokenFile, "token-command": c.TokenCommand,
		"ca-file": c.CAFile, "ca-path": c.CAPath, "client-cert": c.ClientCert, "client-key": c.ClientKey,
		"tls-server-name": c.TLSServerName,
	}
	if c.SkipVerify {
		all["http-ssl-verify"] = "false"
	}
	maps.DeleteFunc(all, func(_, value string) bool { return value == "" })
	return all
}
