package iostreams

import "golang.org/x/sys/windows"

// terminalWidth reports whether fd is a console, and the width of its window. For the input of a
// console, the width is unknown and zero.
func terminalWidth(fd uintptr) (columns int, terminal bool) {
	h := windows.Handle(fd)
	var mode uint32
	if err := windows.GetConsoleMode(h, &mode); err != nil {
		return 0, false
	}
	var info windows.ConsoleScreenBufferInfo
	if err := windows.GetConsoleScreenBufferInfo(h, &info); err != nil {
		return 0, true
	}
	return int(info.Window.Right-info.Window.Left) + 1, true
}

// terminalHeight returns the window height of the console fd, or zero if it is unknown.
func terminalHeight(fd uintptr) int {
	var info windows.ConsoleScreenBufferInfo
	if err := windows.GetConsoleScreenBufferInfo(windows.Handle(fd), &info); err != nil {
		return 0
	}
	return int(info.Window.Bottom-info.Window.Top) + 1
}
