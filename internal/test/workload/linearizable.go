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

// The promises, as the texts of Violation.Promise.
const (
	PromiseLinearizable = "default and consistent operations are linearizable"
	PromiseRefused      = "a write reported as not applied is never seen"
	PromiseWritten      = "a read returns only written values"
	PromiseOneIndex     = "one value has one modify index"
	PromiseSnapshot     = "an answer is the whole state at its index"
	PromiseMonotonic    = "a client never reads an older state from the same run of a server"
	PromiseWake         = "a blocking query returns the changed value in time"
	PromiseRecover      = "the cluster serves again in time"
	PromiseAcknowledged = "an acknowledged write is never lost"
)

// register is the model of one key, with the operations put, compare-and-swap, delete and
// read. Its state is the value, "" for a missing key.
//
// The model compares values instead of modify indexes. That is equivalent: the harness never
// writes the same value twice, and CheckObserved checks that each value has one index.
func register() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return "" },
		Step: func(state, input, _ any) (bool, any) {
			return step(state.(string), input.(Op))
		},
		DescribeOperation: func(input, _ any) string { return input.(Op).String() },
		DescribeState:     func(state any) string { return fmt.Sprintf("%q", state) },
	}
}

func step(state string, op Op) (bool, string) {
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

// byKey returns the linearizable operations of each key: writes that may have
// been applied, default and consistent reads, and lists as one read of each key.
func byKey(ops []Op, keys []string) map[string][]Op {
	out := make(map[string][]Op, len(keys))
	for _, op := range ops {
		switch {
		case op.Outcome == Refused, op.Mode == Stale:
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

// CheckLinearizable checks the operations on each of the keys with porcupine. If it cannot
// decide a key within limit, that is a violation, too. For each violation it calls draw, if
// not nil, with a picture of the key's history in HTML.
func CheckLinearizable(ops []Op, keys []string, limit time.Duration, draw func(key string, html []byte)) []Violation {
	var bad []Violation
	model := register()
	histories := byKey(ops, keys)
	for _, key := range slices.Sorted(maps.Keys(histories)) {
		if porcupine.CheckOperationsTimeout(model, operations(withoutUnseen(histories[key])), limit) == porcupine.Ok {
			continue
		}
		history := operations(histories[key])
		result, info := porcupine.CheckOperationsVerbose(model, history, limit)
		if result == porcupine.Ok {
			continue
		}
		detail := fmt.Sprintf("key %s: no order of its %d operations explains the answers", key, len(history))
		if result == porcupine.Unknown {
			detail = fmt.Sprintf("key %s: not decided within %v (%d operations)", key, limit, len(history))
		}
		bad = append(bad, Violation{PromiseLinearizable, detail})
		if draw != nil {
			var html strings.Builder
			if err := porcupine.Visualize(model, info, &html); err == nil {
				draw(key, []byte(html.String()))
			}
		}
	}
	return bad
}

// withoutUnseen returns ops without the writes of unknown outcome whose value no read has
// returned. Each of them doubles the time of the check. If the result is linearizable, so is
// ops: these writes may take effect after all other operations. The reverse is not true: such
// a write may have made a compare-and-swap fail.
func withoutUnseen(ops []Op) []Op {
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

// operations converts ops for porcupine. A write without a known outcome may take effect at
// any time after its call, so that its return is after all other operations.
func operations(ops []Op) []porcupine.Operation {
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
