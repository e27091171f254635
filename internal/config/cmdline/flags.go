// Package cmdline defines the agent's command line: flags for the settings of package config, and for the files to
// read.
package cmdline

import (
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/config/schema"
	"github.com/ctl-sh/ctl/internal/util/hclfile"
	"github.com/spf13/pflag"
)

// Flags are the agent's command-line flags, bound to a flag set. They are set while it parses, and
// may be read afterwards.
type Flags struct {
	set       *pflag.FlagSet
	dev       *bool
	format    *string
	paths     []string // values of -config-file and -config-dir, in the order given
	fragments *[]string
	keyOf     map[string]string
	loaded    atomic.Uint64 // fingerprint of the files that Load read last
}

// Bind registers the agent's flags, under Consul's names, in fs. Their descriptions are those
// of the keys they set. Flags with one dash must be converted to two dashes before fs parses them.
func Bind(fs *pflag.FlagSet) *Flags {
	f := &Flags{set: fs, keyOf: map[string]string{}}
	f.dev = fs.Bool("dev", false, "Run a single in-memory server for development.")
	fs.Var(pathsValue{&f.paths}, "config-file", "Configuration file to load (.json or .hcl). Can be repeated.")
	fs.Var(pathsValue{&f.paths}, "config-dir", "Directory of .json and .hcl configuration files to load in alphabetical "+
		"order. Can be repeated.")
	f.format = fs.String("config-format", "", "Parse all configuration files as hcl or json, regardless of their extension.")
	f.fragments = fs.StringArray("hcl", nil, "HCL configuration fragment that overrides files and flags. Can be repeated.")
	for _, k := range config.Schema().Keys() {
		if k.Flag != "" {
			f.registerSettingFlag(k.Flag, k)
		}
	}
	for _, u := range flagsWithoutConfigField() {
		f.registerSettingFlag(u.flag, config.Schema().Key(u.key))
	}
	return f
}

// flagsWithoutConfigField are the flags of keys that are not fields of Config.
func flagsWithoutConfigField() []struct{ flag, key string } {
	return []struct{ flag, key string }{
		{"join", "start_join"},
		{"join-wan", "start_join_wan"},
		{"primary-gateway", "primary_gateways"},
		{"non-voting-server", "non_voting_server"},
		{"partition", "partition"},
		{"segment", "segment"},
	}
}

func (f *Flags) registerSettingFlag(name string, k *schema.Key) {
	f.keyOf[name] = k.Path
	v := &settingFlagValue{kind: k.Kind}
	usage := k.Comment
	if k.Status == schema.Unimplemented {
		usage += " (ignored; not supported yet: " + k.Capability + ")"
	}
	flag := f.set.VarPF(v, name, "", usage)
	if k.Kind == schema.Bool {
		flag.NoOptDefVal = "true"
	}
}

// Values returns the flags that were given, sorted by name, in the form that Load expects.
func (f *Flags) Values() []schema.Flag {
	var list []schema.Flag
	f.set.Visit(func(flag *pflag.Flag) {
		if key, ours := f.keyOf[flag.Name]; ours {
			if v, ok := flag.Value.(*settingFlagValue); ok {
				list = append(list, schema.Flag{Name: flag.Name, Key: key, Values: slices.Clone(v.texts)})
			}
		}
	})
	slices.SortFunc(list, func(a, b schema.Flag) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// Load reads the files given by flags and merges everything into one configuration. Its results are
// those of config.Load; the error includes files that cannot be read.
func (f *Flags) Load(files hclfile.FS) (*config.Config, []hclfile.Warning, error) {
	var readProblems hclfile.Problems
	if *f.format != "" && *f.format != "json" && *f.format != "hcl" {
		readProblems = append(readProblems, hclfile.Problem{Where: hclfile.Origin{Source: "flag -config-format"}, What: "-config-format must be either \"hcl\" or \"json\", not " + strconv.Quote(*f.format)})
		return nil, nil, readProblems
	}
	sources, warnings, err := hclfile.ReadPaths(files, f.paths, *f.format)
	f.loaded.Store(hashSources(sources, err))
	if unread, ok := err.(hclfile.Problems); ok { //nolint:errorlint // ReadSources returns no other type
		readProblems = unread
	}
	in := config.Input{Dev: *f.dev, Flags: f.Values(), Sources: sources}
	for i, text := range *f.fragments {
		in.Fragments = append(in.Fragments, hclfile.File{Name: "flag -hcl[" + strconv.Itoa(i) + "]", Format: "hcl", Data: []byte(text)})
	}
	c, more, err := config.Load(in)
	warnings = append(warnings, more...)
	switch loadProblems, _ := err.(hclfile.Problems); { //nolint:errorlint // Load returns no other type
	case len(readProblems) > 0 && len(loadProblems) > 0:
		return nil, warnings, append(readProblems, dropUnlocatedProblems(loadProblems)...)
	case len(readProblems) > 0:
		return nil, warnings, readProblems
	case len(loadProblems) > 0:
		return nil, warnings, loadProblems
	}
	return c, warnings, nil
}

// Fingerprint returns a number that changes when the files that Load reads change. It reads them.
func (f *Flags) Fingerprint(files hclfile.FS) uint64 {
	sources, _, err := hclfile.ReadPaths(files, f.paths, *f.format)
	return hashSources(sources, err)
}

// LoadedFingerprint returns the Fingerprint of the files as the last Load read them. It is safe for concurrent use.
func (f *Flags) LoadedFingerprint() uint64 { return f.loaded.Load() }

func hashSources(sources []hclfile.File, readErr error) uint64 {
	sum := fnv.New64a()
	for _, s := range sources {
		fmt.Fprintf(sum, "%q %q\n", s.Name, s.Data)
	}
	if readErr != nil {
		fmt.Fprint(sum, readErr)
	}
	return sum.Sum64()
}

// dropUnlocatedProblems removes problems without a location, such as a missing setting: if some files could not be
// read, one of them may contain it.
func dropUnlocatedProblems(p hclfile.Problems) hclfile.Problems {
	return slices.DeleteFunc(p, func(x hclfile.Problem) bool { return x.Where == hclfile.Origin{} })
}

// pathsValue collects the paths of several flags in one list.
type pathsValue struct{ paths *[]string }

func (p pathsValue) String() string {
	if p.paths == nil {
		return ""
	}
	return strings.Join(*p.paths, " ")
}
func (p pathsValue) Set(s string) error { *p.paths = append(*p.paths, s); return nil }
func (p pathsValue) Type() string       { return "path" }

// settingFlagValue is the flag value of one key. If possible it is validated while parsing, so that an
// error is reported for the flag.
type settingFlagValue struct {
	kind  schema.Kind
	texts []string
}

func (v *settingFlagValue) String() string { return strings.Join(v.texts, ",") }

func (v *settingFlagValue) Set(s string) error {
	var err error
	switch v.kind {
	case schema.Bool:
		var b bool
		b, err = strconv.ParseBool(s)
		s = strconv.FormatBool(b)
	case schema.Int:
		_, err = strconv.Atoi(s)
	case schema.Float:
		_, err = strconv.ParseFloat(s, 64)
	case schema.Duration:
		_, err = time.ParseDuration(s)
	default: // any text is valid
	}
	if err == nil {
		v.texts = append(v.texts, s)
	}
	return err
}

func (v *settingFlagValue) Type() string {
	switch v.kind {
	case schema.Bool:
		return "bool"
	case schema.Int:
		return "int"
	case schema.Float:
		return "float"
	case schema.Duration:
		return "duration"
	case schema.StringMap:
		return "key:value"
	case schema.Strings:
		return "strings"
	default:
		return "string"
	}
}
