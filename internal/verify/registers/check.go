package registers

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/viewline/viewline/clerk"
)

// Errors of Check.
var (
	// ErrNotLinearizable: no order of the operations explains their results.
	ErrNotLinearizable = errors.New("registers: not linearizable")
	// ErrUndecided: the check timed out.
	ErrUndecided = errors.New("registers: the linearizability check timed out")
)

// Check verifies that the history is linearizable.
func (h *History) Check(context.Context, *clerk.Clerk) error {
	timeout := h.checkTimeout
	h.mu.Lock()
	defer h.mu.Unlock()
	switch porcupine.CheckOperationsTimeout(model(), h.operations, timeout) {
	case porcupine.Ok:
		return nil
	case porcupine.Illegal:
		return fmt.Errorf("%w: %s", ErrNotLinearizable, h.failedKeys(timeout))
	default:
		return fmt.Errorf("%w: %d operations in %v", ErrUndecided, len(h.operations), timeout)
	}
}

// failedKeysMax limits the number of keys that an error lists.
const failedKeysMax = 5

// failedKeys lists the keys whose operations are not linearizable.
func (h *History) failedKeys(timeout time.Duration) string {
	names := ""
	found := 0
	for _, part := range model().Partition(h.operations) {
		if found == failedKeysMax {
			break
		}
		if porcupine.CheckOperationsTimeout(model(), part, timeout) == porcupine.Illegal {
			found++
			names += fmt.Sprintf("\n%s, %d operations", part[0].Input.(access).oid, len(part))
		}
	}
	return names
}

// model describes registers that hold the last value written.
func model() porcupine.Model {
	return porcupine.Model{
		Partition: partitionByKey,
		Init:      func() any { return "" },
		Step: func(state, _, output any) (bool, any) {
			a := output.(access)
			return a.put || a.value == state, a.value
		},
		DescribeOperation: func(_, output any) string { return fmt.Sprintf("%+v", output) },
	}
}

// partitionByKey splits a history by key, in the order of each key's first operation.
func partitionByKey(all []porcupine.Operation) [][]porcupine.Operation {
	at := map[string]int{}
	var partitions [][]porcupine.Operation
	for _, operation := range all {
		oid := operation.Input.(access).oid
		i, known := at[oid]
		if !known {
			i = len(partitions)
			at[oid], partitions = i, append(partitions, nil)
		}
		partitions[i] = append(partitions[i], operation)
	}
	return partitions
}
