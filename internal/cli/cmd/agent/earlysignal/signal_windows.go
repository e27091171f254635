package earlysignal

import "os"

// Restart is empty, because Windows has no user-defined signals.
var Restart []os.Signal
