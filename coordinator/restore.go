package coordinator

import "github.com/viewline/viewline/txn"

// ResetHistory makes the primary issue only timestamps above floor, that of a backup which is being restored. If its time is behind, it
// continues as if it had inherited a mark there. That is durable once such a timestamp was issued, because the mark is raised first.
// start is always 0: the coordinator keeps no history. The only error is ErrNotServing.
func (s *Server) ResetHistory(floor txn.Timestamp, done func(start txn.Timestamp, err error)) {
	var err error
	s.run.Step(func() {
		switch {
		case s.term == nil:
			err = ErrNotServing
		case s.nowMillis() <= floor.Millis():
			s.time.Begin(txn.TimestampAt(floor.Millis()+1), s.readClocks())
			s.maintain()
		}
	})
	done(0, err)
}
