package loads

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/measure/benchload"
)

// idlePause is the duration of an Idle operation.
const idlePause = 10 * time.Millisecond

// addCallers divides the callers among the clients. Equal seeds choose equal keys.
func (l *load) addCallers() error {
	for id := range l.row.Callers {
		random := rand.New(rand.NewPCG(l.spec.RoundSeed(), uint64(id)))
		zipf, err := bench.NewZipf(random, uint64(l.row.Keys), l.row.Theta)
		if err != nil {
			return err
		}
		client := l.clients[id%len(l.clients)]
		l.callers = append(l.callers, func(ctx context.Context) error { return l.operate(ctx, client, random, zipf) })
	}
	return nil
}

// operate draws an operation of the row's kind, and runs it.
func (l *load) operate(ctx context.Context, client store, random *rand.Rand, zipf *bench.Zipf) error {
	r := &l.row
	keys := func(count int) []string { return l.data.Draw(zipf, random, count, r.spread()) }
	value := func() []byte { return benchload.Value(random, r.ValueBytes) }
	switch r.Kind {
	case Put:
		return client.put(ctx, keys(1)[0], value())
	case Get:
		return client.get(ctx, keys(1)[0])
	case Scan:
		return scanOrInsert(ctx, client, keys(1)[0], value())
	case Queue:
		return client.enqueueDequeue(ctx, value())
	case Bounded:
		accounts := keys(2)
		return client.(bank).transfer(ctx, accounts[0], accounts[1])
	case Metadata:
		return l.runMetadata(ctx, client, random, zipf)
	case Idle:
		return env.Sleep(ctx, env.Machine(), idlePause)
	default:
		oids := keys(max(r.Reads, r.Writes))
		if r.hasOwnTransaction() {
			return l.transact(ctx, client.(*viewline).clerk, oids, random)
		}
		return client.update(ctx, oids[:r.Reads], oids[:r.Writes], value())
	}
}
