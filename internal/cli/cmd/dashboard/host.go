package dashboard

import (
	"fmt"
	"os"
	"path/filepath"
)

// editorCommand returns $VISUAL, $EDITOR or vi.
func (o *options) editorCommand() string {
	for _, name := range []string{"VISUAL", "EDITOR"} {
		if v := o.getenv(name); v != "" {
			return v
		}
	}
	return "vi"
}

// clipboardCommand returns the command that copies text to the desktop clipboard, or nil if this host has no desktop.
// Over SSH, the desktop is on another host. Windows' clip.exe is not used: it expects another encoding and would
// overwrite text that the terminal has copied correctly.
func (o *options) clipboardCommand(goos string, lookPath func(name string) (path string, err error)) []string {
	if o.getenv("SSH_CONNECTION") != "" || o.getenv("SSH_TTY") != "" {
		return nil
	}
	for _, c := range []struct {
		available bool
		command   []string
	}{
		{goos == "darwin", []string{"pbcopy"}},
		{o.getenv("WAYLAND_DISPLAY") != "", []string{"wl-copy"}},
		{o.getenv("DISPLAY") != "", []string{"xclip", "-selection", "clipboard"}},
		{o.getenv("DISPLAY") != "", []string{"xsel", "--clipboard", "--input"}},
	} {
		if !c.available {
			continue
		}
		if path, err := lookPath(c.command[0]); err == nil {
			return append([]string{path}, c.command[1:]...)
		}
	}
	return nil
}

// userStateDir returns the named directory for files that must survive a restart, such as drafts and reports.
func (o *options) userStateDir(name string) string {
	if dir := o.getenv("XDG_STATE_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "ctl", name)
	}
	if home := o.getenv("HOME"); home != "" {
		return filepath.Join(home, ".local", "state", "ctl", name)
	}
	return filepath.Join(os.TempDir(), fmt.Sprintf("ctl-%s-%d", name, os.Getuid()))
}
