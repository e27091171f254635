package agent

import "os"

// restartSignals is empty, because Windows has no user-defined signals.
var restartSignals []os.Signal
