package durable

// SyncDir does nothing: Windows cannot fsync a directory, and its file system journals directory entries.
func SyncDir(string) error { return nil }
