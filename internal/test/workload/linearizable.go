package workload

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// The invariants, as values of Violation.Invariant.
const (
	InvariantLinearizable = "default and consistent operations are linearizable"
	InvariantRejected     = "a write reported as not applied is never seen"
	InvariantWritten      = "a read returns only written values"
	InvariantOneIndex     = "one value has one modify index"
	InvariantSnapshot     = "an answer is the whole state at its index"
	InvariantMonotonic    = "a client never reads an older state from the same run of a server"
	InvariantWake         = "a blocking query returns the changed value in time"
	InvariantRecover      = "the cluster serves again in time"
	InvariantAcknowledged = "an acknowledged write is never lost"
)

// registerModel is the model of one key, with the operations put, compare-and-swap, delete and
// read. Its state is the value, "" for a missing key.
//
// The model compares values instead of modify indexes. That is equivalent: the harness never
// writes the same value twice, and CheckObserved checks that each value has one index.
func registerModel() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return "" },
		Step: func(state, input, _ any) (bool, any) {
			return stepRegister(state.(string), input.(Op))
		},
		DescribeOperation: func(input, _ any) string { return input.(Op).String() },
		DescribeState:     func(state any) string { return fmt.Sprintf("%q", state) },
	}
}

func stepRegister(state string, op Op) (bool, string) {
	known := op.Outcome == Done
	switch op.Kind {
	case Put:
		return true, op.Value
	case CAS:
		matches := state == op.Expect
		if known && matches != op.Swapped {
			return false, state
		}
		if matches {
			return true, op.Value
		}
		return true, state
	case Delete:
		return true, ""
	default: // Get
		return state == op.Got.Value, state
	}
}

// linearizableOpsByKey returns the linearizable operations of each key: writes that may have
// been applied, default and consistent reads, and lists as one read of each key.
func linearizableOpsByKey(ops []Op, keys []string) map[string][]Op {
	out := make(map[string][]Op, len(keys))
	for _, op := range ops {
		switch {
		case op.Outcome == Rejected, op.Mode == Stale:
		case op.Kind == List:
			for _, key := range keys {
				read := op
				read.Kind, read.Key, read.Got, read.Listed = Get, key, op.Listed[key], nil
				out[key] = append(out[key], read)
			}
		default:
			out[op.Key] = append(out[op.Key], op)
		}
	}
	return out
}

// CheckLinearizable checks the operations on each key with porcupine. A key that cannot be decided within timeout also
// counts as a violation. For each violation it calls visualize, if not nil, with an HTML rendering of the key's
// history.
func CheckLinearizable(ops []Op, keys []string, timeout time.Duration, visualize func(key string, html []byte)) []Violation {
	var violations []Violation
	model := registerModel()
	histories := linearizableOpsByKey(ops, keys)
	for _, key := range slices.Sorted(maps.Keys(histories)) {
		if porcupine.CheckOperationsTimeout(model, toPorcupineOps(dropUnobservedWrites(histories[key])), timeout) == porcupine.Ok {
			continue
		}
		history := toPorcupineOps(histories[key])
		result, info := porcupine.CheckOperationsVerbose(model, history, timeout)
		if result == porcupine.Ok {
			continue
		}
		detail := fmt.Sprintf("key %s: no order of its %d operations explains the answers", key, len(history))
		if result == porcupine.Unknown {
			detail = fmt.Sprintf("key %s: not decided within %v (%d operations)", key, timeout, len(history))
		}
		violations = append(violations, Violation{InvariantLinearizable, detail})
		if visualize != nil {
			var html strings.Builder
			if err := porcupine.Visualize(model, info, &html); err == nil {
				visualize(key, []byte(html.String()))
			}
		}
	}
	return violations
}

// dropUnobservedWrites returns ops without the writes of unknown outcome whose value no read returned. Each of them
// doubles the checking time. If the result is linearizable, so is ops: these writes may take effect after all other
// operations. The reverse is not true: such a write may have made a compare-and-swap fail.
func dropUnobservedWrites(ops []Op) []Op {
	seen := map[string]bool{}
	for _, op := range ops {
		seen[op.Got.Value] = true
		if op.Kind == CAS && op.Outcome == Done && op.Swapped {
			seen[op.Expect] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(ops), func(op Op) bool {
		return op.Outcome == Unknown && (op.Kind == Put || op.Kind == CAS) && !seen[op.Value]
	})
}

// toPorcupineOps converts ops for porcupine. A write with an unknown outcome may take effect at any time after its
// call, so it returns after all other operations.
func toPorcupineOps(ops []Op) []porcupine.Operation {
	out := make([]porcupine.Operation, len(ops))
	for i, op := range ops {
		ret := int64(op.Return)
		if op.Outcome == Unknown {
			ret = math.MaxInt64
		}
		out[i] = porcupine.Operation{ClientId: op.Client, Input: op, Call: int64(op.Call), Return: ret}
	}
	return out
}
