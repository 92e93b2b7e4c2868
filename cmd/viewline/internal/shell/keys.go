package shell

import (
	"context"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/kvcmd"
)

func keyVerbs() []verb {
	return []verb{
		{"get KEY", "print a key and its value", (*session).step},
		{"scan PREFIX", `print the keys with a prefix, if at most 250,000; "" matches all`, (*session).step},
		{"put KEY VALUE", "write a key", (*session).step},
		{"put-for KEY VALUE TTL", "write a key that expires, for example after 30s", (*session).step},
		{"add KEY NUMBER [LOWER [UPPER]]", "add atomically, within bounds; - is no bound", (*session).step},
		{"append KEY VALUE", "append to a value atomically", (*session).step},
		{"delete KEY", "delete a key", (*session).step},
		{"expect KEY VALUE", "after begin: commit only if the key had this value", (*session).step},
		{"expect-absent KEY", "after begin: commit only if the key was absent", (*session).step},
		{"expect-version KEY VERSION", "after begin: commit only if the key had this version", (*session).step},
		{"watch PREFIX", "print the changes to the keys with a prefix, until Ctrl-C", (*session).watchKeys},
	}
}

// step runs a verb of `viewline txn`, in the open transaction or in its own.
func (s *session) step(ctx context.Context, st *statement) (err error) {
	if err := s.guard.CheckSteps(ctx, s.clerk, st.step); err != nil {
		if s.tx != nil && s.refusedWrite == nil {
			s.refusedWrite = st
		}
		return err
	}
	var write func() error
	run := func(tx *clerk.Txn) (err error) {
		write, err = kvcmd.RunStep(ctx, s.App, tx, st.step)
		return err
	}
	if s.tx != nil {
		err = run(s.tx)
	} else {
		err = s.clerk.Update(ctx, run)
	}
	if err != nil {
		return err
	}
	return write()
}

func (s *session) watchKeys(ctx context.Context, st *statement) error {
	return kvcmd.Watch(ctx, s.App, s.clerk, st.line.Prefix())
}
