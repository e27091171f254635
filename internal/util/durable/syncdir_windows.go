package durable

// SyncDir does nothing: Windows cannot flush a directory, and its file system protects names
// with its journal.
func SyncDir(string) error { return nil }
