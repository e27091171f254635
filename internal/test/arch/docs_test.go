package arch

import (
	"encoding/xml"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// page is one page of the documentation.
type page struct {
	path string // relative to the module root, with slashes
	text string
}

// readPages returns all Markdown files in the source tree.
func readPages(t *testing.T) []page {
	t.Helper()
	var all []page
	err := filepath.WalkDir(root, func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root, p)
		if err != nil {
			return err
		}
		rel = filepath.ToSlash(rel)
		switch {
		// Directories that git ignores contain no documentation.
		case d.IsDir() && (d.Name() == "testdata" || d.Name() == "node_modules" || slices.Contains([]string{".git", "bin", "build", "dist"}, rel)):
			return filepath.SkipDir
		case d.IsDir() || !strings.HasSuffix(rel, ".md"):
			return nil
		}
		text, err := os.ReadFile(p)
		all = append(all, page{rel, string(text)})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(all) < 50 {
		t.Fatalf("only %d pages: is %s the module's root?", len(all), root)
	}
	return all
}

var (
	fence      = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	inlineCode = regexp.MustCompile("`[^`\n]*`")
	link       = regexp.MustCompile(`\]\(([^)\s]+)\)|\b(?:src|srcset)="([^"]+)"`) // a link, or an HTML image
	comment    = regexp.MustCompile(`(?s)<!--.*?-->`)
	title      = regexp.MustCompile(`(?m)^#+ +(.+)$`)
)

// linkTargets returns the targets of the page's links, without text in code or comments that looks like a link.
func (p page) linkTargets() []string {
	prose := inlineCode.ReplaceAllString(fence.ReplaceAllString(p.text, ""), "")
	var to []string
	for _, m := range link.FindAllStringSubmatch(comment.ReplaceAllString(prose, ""), -1) {
		to = append(to, m[1]+m[2])
	}
	return to
}

// headingAnchors returns the anchors of the page's headings, which follow # in links.
func (p page) headingAnchors() []string {
	var names []string
	for _, m := range title.FindAllStringSubmatch(fence.ReplaceAllString(p.text, ""), -1) {
		names = append(names, anchorForHeading(m[1]))
	}
	return names
}

// anchorForHeading returns the anchor that Markdown hosts derive from a heading: lower case, hyphens for
// spaces, no other punctuation.
func anchorForHeading(heading string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r):
			return unicode.ToLower(r)
		}
		return -1
	}, heading)
}

// TestLinksResolve checks every link within the documentation, including the heading.
func TestLinksResolve(t *testing.T) {
	t.Parallel()
	all := readPages(t)
	byPath := map[string]page{}
	for _, p := range all {
		byPath[p.path] = p
	}
	checked := 0
	for _, p := range all {
		for _, to := range p.linkTargets() {
			if strings.HasPrefix(to, "https://") || strings.HasPrefix(to, "mailto:") {
				continue
			}
			file, heading, anchored := strings.Cut(to, "#")
			target := p.path
			if file != "" {
				target = path.Join(path.Dir(p.path), file)
			}
			if _, err := os.Stat(filepath.Join(root, filepath.FromSlash(target))); err != nil {
				t.Errorf("%s links to %s: there is no %s", p.path, to, target)
			} else if anchored && !slices.Contains(byPath[target].headingAnchors(), heading) {
				t.Errorf("%s links to %s: %s has no such heading", p.path, to, target)
			}
			checked++
		}
	}
	if checked < 100 {
		t.Errorf("only %d links found: are they still recognised?", checked)
	}
}

// TestAlertsLinkToTroubleshooting checks that every shipped alert links to a troubleshooting entry that names it, and
// is listed in the monitoring guide.
func TestAlertsLinkToTroubleshooting(t *testing.T) {
	t.Parallel()
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(name)))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	entries := map[string]string{} // by URL
	for entry := range strings.SplitSeq(read("docs/how-to/troubleshooting.md"), "\n## ") {
		heading, text, _ := strings.Cut(entry, "\n")
		entries["https://"+modulePath+"blob/main/docs/how-to/troubleshooting.md#"+anchorForHeading(heading)] = text
	}
	guide := read("docs/how-to/monitoring.md")
	alerts := strings.Split(read("configs/monitoring/alerts.yml"), "- alert: ")[1:]
	if len(alerts) < 8 {
		t.Fatalf("only %d alerts found", len(alerts))
	}
	for _, rule := range alerts {
		name, _, _ := strings.Cut(rule, "\n")
		_, url, _ := strings.Cut(rule, "runbook_url: ")
		url, _, _ = strings.Cut(url, "\n")
		if !strings.Contains(entries[url], "`"+name+"`") {
			t.Errorf("%s links to %q, want a troubleshooting entry that names the alert", name, url)
		}
		if !strings.Contains(guide, "`"+name+"`") {
			t.Errorf("the monitoring guide does not list %s", name)
		}
	}
}

var (
	shell  = regexp.MustCompile("(?ms)^ *```sh\n(.*?)^ *```$")
	prompt = regexp.MustCompile(`(?m)^ *\$ .*$`)
	quoted = regexp.MustCompile(`"[^"]*"|'[^']*'| #.*`)
)

// TestScreenshots checks the screenshots that make docs generates: they are well-formed, small, and reveal nothing
// about the host that generated them.
func TestScreenshots(t *testing.T) {
	t.Parallel()
	const maxTotal = 1_500_000
	files, err := filepath.Glob(filepath.Join(root, "docs/images/*.svg"))
	if err != nil || len(files) == 0 {
		t.Fatalf("found %d pictures: %v", len(files), err)
	}
	total := 0
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		total += len(text)
		if err := xml.Unmarshal(text, new(struct {
			XMLName xml.Name `xml:"http://www.w3.org/2000/svg svg"`
			Texts   []string `xml:"text"`
		})); err != nil {
			t.Errorf("%s: %v", file, err)
		}
		if found := regexp.MustCompile(`/(tmp|home|root|Users|work)/\S*`).Find(text); found != nil {
			t.Errorf("%s shows a path of a machine: %s", file, found)
		}
	}
	if total > maxTotal {
		t.Errorf("size of all pictures = %d bytes, want at most %d", total, maxTotal)
	}
}

// shellCommands returns the lines of the page's sh blocks, and lines with a prompt.
func (p page) shellCommands() []string {
	lines := prompt.FindAllString(p.text, -1)
	for _, m := range shell.FindAllStringSubmatch(p.text, -1) {
		lines = append(lines, strings.Split(strings.TrimSpace(m[1]), "\n")...)
	}
	return lines
}

// TestCommandsWorkInZsh finds question marks outside quotes in the commands of pages: zsh interprets them
// as a pattern and does not run the command. The pages for beginners have no comments after commands,
// because zsh passes them to the command if they are pasted.
func TestCommandsWorkInZsh(t *testing.T) {
	t.Parallel()
	found := 0
	for _, p := range readPages(t) {
		for _, line := range p.shellCommands() {
			found++
			if strings.Contains(quoted.ReplaceAllString(line, ""), "?") {
				t.Errorf("%s: %s: quote words that contain ?", p.path, line)
			}
			if (p.path == "README.md" || strings.HasPrefix(p.path, "docs/tutorials/")) && strings.Contains(line, " #") {
				t.Errorf("%s: %s: write the comment into the text", p.path, line)
			}
		}
	}
	if found < 200 {
		t.Errorf("only %d commands found: are they still recognised?", found)
	}
}

func TestLinksAndAnchorsAreFound(t *testing.T) {
	t.Parallel()
	p := page{text: "# One `two`, three-four!\nsee [a](b.md#c) and [d](../e)\n`m[0](x)`\n```\n# no heading\n[no](link)\n```\n[f](#g)\n"}
	if got, want := p.linkTargets(), []string{"b.md#c", "../e", "#g"}; !slices.Equal(got, want) {
		t.Errorf("links %q, want %q", got, want)
	}
	if got, want := p.headingAnchors(), []string{"one-two-three-four"}; !slices.Equal(got, want) {
		t.Errorf("anchors %q, want %q", got, want)
	}
}

// TestPagesAreLinked checks that every page can be reached from docs/README.md or from the README.md
// of its directory.
func TestPagesAreLinked(t *testing.T) {
	t.Parallel()
	all := readPages(t)
	linked := map[string]bool{}
	for _, p := range all {
		if path.Base(p.path) != "README.md" {
			continue
		}
		for _, to := range p.linkTargets() {
			file, _, _ := strings.Cut(to, "#")
			linked[path.Join(path.Dir(p.path), file)] = true
		}
	}
	for _, p := range all {
		if strings.HasPrefix(p.path, "docs/") && !strings.HasPrefix(p.path, "docs/changelog/") && path.Base(p.path) != "README.md" && !linked[p.path] {
			t.Errorf("%s is not in a list: add it to docs/README.md or to the README.md of its directory", p.path)
		}
	}
}

// TestPagesNamedInCodeExist checks the pages that messages and comments refer to.
func TestPagesNamedInCodeExist(t *testing.T) {
	t.Parallel()
	named := regexp.MustCompile(`\bdocs/[a-zA-Z0-9/_-]+\.md`)
	_, all := parseSources(t)
	for _, s := range all {
		text, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(s.path)))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range named.FindAllString(string(text), -1) {
			if _, err := os.Stat(filepath.Join(root, filepath.FromSlash(name))); err != nil {
				t.Errorf("%s refers to %s, which does not exist", s.path, name)
			}
		}
	}
}

// TestChangelogFormat checks that changelog entries have the format a release expects: known headings, each followed by
// text.
func TestChangelogFormat(t *testing.T) {
	t.Parallel()
	known := []string{"### Added", "### Changed", "### Fixed", "### Removed", "### Security"}
	for _, p := range readPages(t) {
		if !strings.HasPrefix(p.path, "docs/changelog/unreleased/") || path.Base(p.path) == "README.md" {
			continue
		}
		hasText := true
		for i, line := range strings.Split(p.text, "\n") {
			switch {
			case strings.HasPrefix(line, "#") || i == 0:
				if !slices.Contains(known, line) {
					t.Errorf("%s:%d: %q: begin with one of %q", p.path, i+1, line, known)
				}
				if !hasText {
					t.Errorf("%s:%d: the heading before it has no text", p.path, i+1)
				}
				hasText = false
			case strings.TrimSpace(line) != "":
				hasText = true
			}
		}
		if !hasText {
			t.Errorf("%s: its last heading has no text", p.path)
		}
	}
}

// TestDependenciesAreExplained checks that the page about dependencies describes each module that
// go.mod requires directly, by its name or that of its project.
func TestDependenciesAreExplained(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	explanations := read("docs/development/dependencies.md")
	version := regexp.MustCompile(`/v\d+$`)
	for line := range strings.Lines(read("go.mod")) {
		fields := strings.Fields(line)
		if len(fields) != 2 || !strings.Contains(fields[0], "/") || !strings.HasPrefix(fields[1], "v") {
			continue // not a module, or an indirect dependency
		}
		name := strings.TrimPrefix(version.ReplaceAllString(fields[0], ""), "github.com/")
		explained := false
		for prefix := name; strings.Contains(prefix, "/") && !explained; prefix = path.Dir(prefix) {
			explained = strings.Contains(explanations, "`"+prefix+"`")
		}
		if !explained {
			t.Errorf("docs/development/dependencies.md does not describe %s", name)
		}
	}
}

// TestDecisionsAreNumbered checks that decisions have different numbers.
func TestDecisionsAreNumbered(t *testing.T) {
	t.Parallel()
	numbered := regexp.MustCompile(`^\d{4}-[a-z0-9-]+\.md$`)
	by := map[string]string{}
	for _, p := range readPages(t) {
		dir, name := path.Split(p.path)
		if dir != "docs/decisions/" || name == "README.md" {
			continue
		}
		if !numbered.MatchString(name) {
			t.Errorf("%s: decisions are named NNNN-what-was-decided.md", p.path)
			continue
		}
		if other := by[name[:4]]; other != "" {
			t.Errorf("%s and %s have the same number", other, p.path)
		}
		by[name[:4]] = p.path
	}
}

// TestIntegrationShellScripts runs shellcheck on every script.
func TestIntegrationShellScripts(t *testing.T) {
	t.Parallel()
	shellcheck := testenv.RequireProgram(t, "shellcheck")
	scripts := []string{".ci/run"}
	err := filepath.WalkDir(filepath.Join(root, "scripts"), func(p string, d fs.DirEntry, err error) error {
		if err == nil && strings.HasSuffix(p, ".sh") {
			rel, _ := filepath.Rel(root, p) // cannot fail: p is below root
			scripts = append(scripts, rel)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range scripts {
		text, err := os.ReadFile(filepath.Join(root, s))
		if err != nil {
			t.Fatal(err)
		}
		lines := strings.SplitN(string(text), "\n", 3)
		if !strings.HasPrefix(lines[0], "#!") || len(lines) < 2 || !strings.HasPrefix(lines[1], "# usage: ") {
			t.Errorf("%s: begin with the interpreter, and a line \"# usage: …\"", s)
		}
	}
	cmd := exec.Command(shellcheck, scripts...)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("shellcheck: %v\n%s", err, out)
	}
}

// TestThreatModelNamesExistingTests keeps the evidence in SECURITY.md from outliving its tests.
func TestThreatModelNamesExistingTests(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(filepath.Join(root, "SECURITY.md"))
	if err != nil {
		t.Fatal(err)
	}
	named := regexp.MustCompile("`([a-z0-9/]+)\\.(Test\\w+)`").FindAllStringSubmatch(string(text), -1)
	if len(named) == 0 {
		t.Fatal("SECURITY.md names no test")
	}
	for _, m := range named {
		files, _ := filepath.Glob(filepath.Join(root, "internal", m[1], "*_test.go")) // the pattern is valid
		if !slices.ContainsFunc(files, func(file string) bool {
			code, err := os.ReadFile(file)
			return err == nil && strings.Contains(string(code), "\nfunc "+m[2]+"(")
		}) {
			t.Errorf("SECURITY.md names %s, which does not exist", m[0])
		}
	}
}
