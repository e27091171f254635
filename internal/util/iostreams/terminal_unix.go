//go:build !windows

package iostreams

import "golang.org/x/sys/unix"

// terminalWidth reports whether fd is a terminal, and its width. The width is zero if it is
// unknown, as on a serial line.
func terminalWidth(fd uintptr) (columns int, terminal bool) {
	size, err := unix.IoctlGetWinsize(int(fd), unix.TIOCGWINSZ)
	if err != nil {
		return 0, false
	}
	return int(size.Col), true
}

// terminalHeight returns the height of the terminal fd, or zero if it is unknown.
func terminalHeight(fd uintptr) int {
	size, err := unix.IoctlGetWinsize(int(fd), unix.TIOCGWINSZ)
	if err != nil {
		return 0
	}
	return int(size.Row)
}
