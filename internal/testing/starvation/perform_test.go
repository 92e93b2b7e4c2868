package starvation

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/testing/search"
)

// performance is a scene in progress.
type performance struct {
	*stage
	scene   *scene
	actors  []*actor
	playing sync.WaitGroup
}

func runScene(t *testing.T, seed uint64, backend string, totals *totals) {
	drawn := drawScene(seed)
	p := &performance{stage: newStage(t, drawn.program, backend), scene: drawn}
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	if drawn.fault.kind == faultHandover {
		dial := server.DialThrough(p.network, nearEndpoint)
		require.NoError(t, operator.AwaitHealthy(ctx, p.layout.Groups(), dial...))
	}
	require.NoError(t, errors.Join(p.probe(ctx, p.near), p.probe(ctx, p.far)))
	faulty, err := p.play(ctx)
	if err != nil {
		t.Error("FAILED: no recovery from the fault:", err)
	}

	judge := sceneJudge{scene: drawn, faulty: faulty}
	first := map[promise]breach{}
	transactions, waiting := 0, 0
	for _, a := range p.actors {
		transactions += len(a.transactions)
		for _, one := range a.transactions {
			if one.from < faulty.to && one.to >= faulty.to {
				waiting++
			}
			for _, found := range judge.judge(one, a.accesses) {
				if _, isKnown := first[found.promise]; !isKnown {
					first[found.promise] = found
				}
			}
		}
	}
	totals.addScene(drawn, transactions, waiting, first)
	for broken, found := range first {
		t.Errorf("FAILED: %s\n%s", broken, found.describe(faulty.from))
	}
	if t.Failed() || search.Replaying() {
		t.Logf("%vthe fault lasted %v", drawn, round(faulty.length()))
	}
}

// play returns when everything has stopped. The actors begin no transaction after the fault, whose span it returns.
func (p *performance) play(ctx context.Context) (faulty span, err error) {
	accompanying, stopCompany := context.WithCancel(ctx)
	defer p.callers.Wait()
	defer stopCompany()
	playing, stopActors := context.WithCancel(ctx)
	defer p.playing.Wait()
	defer stopActors()
	for i := range p.scene.roles {
		a := p.cast(playing, &p.scene.roles[i], fmt.Sprint("caller", i), 0)
		if a.company != companyNone {
			p.callers.Go(func() { a.accompany(accompanying, newDice(p.seed, uint64(sceneStream+1+i))) })
		}
	}
	d := newDice(p.seed, sceneStream-1)
	pause := func() { time.Sleep(between(d, p.roundTrip(), 4*p.roundTrip()+20*time.Millisecond)) }
	time.Sleep(3 * p.roundTrip())
	pause()

	faulty.from = p.now()
	ctx, cancel := context.WithTimeout(ctx, p.fault.duration+recoveryMax)
	defer cancel()
	if p.fault.kind == faultOutage {
		p.hang(ctx, playing)
	} else {
		for i := 0; i < p.scene.repeats && err == nil; i++ {
			err = p.change(ctx, i)
			pause()
		}
	}
	faulty.to = p.now()
	return faulty, err
}

// cast starts an actor.
func (p *performance) cast(playing context.Context, plays *role, name string, index int) *actor {
	a := &actor{stage: p.stage, role: plays, name: name, index: index}
	a.chooseKeys()
	p.actors = append(p.actors, a)
	p.playing.Go(func() { a.play(playing) })
	return a
}

// hang makes a group unreachable. A crowd arrives meanwhile, at a rate that the link can carry.
func (p *performance) hang(ctx, playing context.Context) {
	address := p.address(p.fault.group)
	p.network.Pause(address)
	defer p.network.Resume(address)
	p.leaveInDoubt(ctx)
	for i := range p.fault.crowd {
		p.cast(playing, &p.scene.crowd, fmt.Sprint("crowd", i), i)
		if i%32 == 31 {
			time.Sleep(p.roundTrip())
		}
	}
	time.Sleep(p.fault.duration)
}

// change makes the nth move or handover. The keys move back and forth.
func (p *performance) change(ctx context.Context, n int) error {
	if p.fault.kind == faultMove {
		return p.move(ctx, []uint32{p.nextShard(), p.fault.group}[n%2])
	}
	group, dial := p.layout.Groups()[p.fault.group], server.DialThrough(p.network, nearEndpoint)
	done, err := operator.Transfer(ctx, group, 0, dial...)
	if err != nil || !p.scene.restarts {
		return err
	}
	former := group.Members[done.From-1].Address
	if err := p.stopNode(former); err != nil {
		return err
	}
	if err := p.startNode(former); err != nil {
		return err
	}
	return operator.AwaitHealthy(ctx, []operator.Group{group}, dial...)
}
