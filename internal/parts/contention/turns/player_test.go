package turns

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/txn"
)

// player drives the calls of a scenario as the clerk does, and describes their decisions. It expects a round trip of
// 1 ms, but its clock moves only by the durations in the script.
type player struct {
	omitted  omit.Set
	profiles letterProfiles
	shards   map[string]txn.ShardID
	at       Moment
	call     *Call
	// round has the shards of the current read or wait, and sent those that have yet to respond.
	round, sent []txn.ShardID
	// isAwaited is that of the latest Round.
	isAwaited bool
	// isWaiting is set from the wait of a rejected call until its retry.
	isWaiting bool

	// The current line: the arguments that remain, and the results.
	arguments []string
	decisions []string
	err       error
}

func newPlayer(omitted omit.Set) *player {
	return &player{omitted: omitted, shards: map[string]txn.ShardID{}, at: Moment{Now: start}}
}

// events lists the events with their arguments. A KEY is a letter and its shard, such as a@1, and D is a duration.
func (p *player) events() map[string]func() {
	return map[string]func(){
		// earlier KEY... D... [readers] [intent] [free] [waited=D] [late|failed]: other calls end, one for each run D.
		"earlier": p.earlier,
		// begin [deadline=D] [renewal] [remote] [age=D] [first-run=D] [excludes-function]
		"begin": p.begin,
		// after D: time passes.
		"after": func() { p.at.Now += p.takeDuration() },
		// round KEY... [intent]: the function reads. The decision "try" is a read that does not wait.
		"round": p.beginRound,
		// The responses to a read or a wait, each with [waited=D] [took=D]. The shards without KEY grant their keys.
		"granted": func() { p.respond(Blockage{}, true) },            // the keys are reserved
		"free":    func() { p.respond(Blockage{}, false) },           // the keys needed no reservation
		"blocked": func() { p.respond(p.takeBlockage(false), true) }, // KEY is busy, and the call is not in its queue
		"queued":  func() { p.respond(p.takeBlockage(true), true) },  // the call is still in the queue of KEY
		// flags: what a read would now tell a shard, besides how long to wait.
		"flags": p.describeFlags,
		// held: the clerk holds back the read.
		"held": p.holdRequest,
		// timer: the timer of the turn fires.
		"timer": func() { p.release(p.call.TimerFired(p.at)) },
		// error: the function returns an error.
		"error": func() { p.call.FunctionFailed() },
		// commit [KEY...]: the run has reached its commit, with these writes.
		"commit": p.commit,
		// rejected [KEY...]: the commit has failed, and the shards of these keys keep a reservation.
		"rejected": p.reject,
		// wait: the rejected call waits for its turn.
		"wait": p.beginWait,
		// silent D: a shard has not responded for so long.
		"silent": p.reportSilence,
		// retry: the next run begins.
		"retry": p.retry,
		// end [late|failed]: the call returns.
		"end": p.end,
	}
}

func (p *player) play(line string) (decisions []string, err error) {
	name, arguments, _ := strings.Cut(line, " ")
	event, ok := p.events()[name]
	if !ok {
		return nil, fmt.Errorf("unknown event %q", name)
	}
	if p.call == nil && name != "begin" && name != "earlier" {
		return nil, errors.New("no call has begun")
	}
	p.arguments = strings.Fields(arguments)
	p.decisions = nil
	event()
	if len(p.arguments) > 0 {
		p.fail("unexpected argument %q", p.arguments[0])
	}
	return p.decisions, p.err
}

// fail keeps the first error.
func (p *player) fail(format string, values ...any) {
	p.err = cmp.Or(p.err, fmt.Errorf(format, values...))
}

func (p *player) decide(format string, values ...any) {
	p.decisions = append(p.decisions, fmt.Sprintf(format, values...))
}

func (p *player) decideIf(holds bool, format string, values ...any) {
	if holds {
		p.decide(format, values...)
	}
}

// take removes the arguments that match, and returns them.
func (p *player) take(matches func(string) bool) (taken []string) {
	for _, argument := range p.arguments {
		if matches(argument) {
			taken = append(taken, argument)
		}
	}
	p.arguments = slices.DeleteFunc(p.arguments, matches)
	return taken
}

func (p *player) takeWord(word string) bool {
	return len(p.take(func(argument string) bool { return argument == word })) > 0
}

func (p *player) parseDuration(text string) int64 {
	duration, err := time.ParseDuration(text)
	if err != nil || duration < 0 {
		p.fail("invalid duration %q", text)
	}
	return int64(duration)
}

// takeOption returns the duration in "name=D", or 0.
func (p *player) takeOption(name string) (duration int64) {
	for _, option := range p.take(func(argument string) bool { return strings.HasPrefix(argument, name+"=") }) {
		duration = p.parseDuration(option[len(name)+1:])
	}
	return duration
}

func (p *player) takeDurations() (durations []int64) {
	for _, text := range p.take(func(argument string) bool { return argument[0] >= '0' && argument[0] <= '9' }) {
		durations = append(durations, p.parseDuration(text))
	}
	return durations
}

func (p *player) takeDuration() int64 {
	durations := p.takeDurations()
	if len(durations) != 1 {
		p.fail("expected one duration")
		return 0
	}
	return durations[0]
}

func (p *player) takeKeys() (keys []string) {
	for _, text := range p.take(func(argument string) bool { return strings.Contains(argument, "@") }) {
		key, number, _ := strings.Cut(text, "@")
		shard, err := strconv.ParseUint(number, 10, 8)
		if err != nil || shard == 0 || len(key) != 1 {
			p.fail("invalid key %q", text)
		}
		if known, ok := p.shards[key]; ok && known != txn.ShardID(shard) {
			p.fail("the key %s is at shard %d", key, known)
		}
		p.shards[key] = txn.ShardID(shard)
		keys = append(keys, key)
	}
	return keys
}

func (p *player) takeBlockage(isQueued bool) Blockage {
	keys := p.takeKeys()
	if len(keys) != 1 {
		p.fail("expected one key")
		return Blockage{}
	}
	blocked := Blockage{Shard: p.shards[keys[0]], Queued: isQueued}
	if !slices.Contains(p.sent, blocked.Shard) {
		p.fail("no request has been sent to shard %d", blocked.Shard)
	}
	if !isQueued {
		blocked.HotKey = []byte(keys[0])
	}
	return blocked
}

func (p *player) takeOutcome() Outcome {
	switch {
	case p.takeWord("late"):
		return OutOfTime
	case p.takeWord("failed"):
		return Failed
	default:
		return Succeeded
	}
}

func (p *player) shardsOf(keys []string) (shards []txn.ShardID) {
	for _, key := range keys {
		shards = append(shards, p.shards[key])
	}
	slices.Sort(shards)
	return slices.Compact(shards)
}

func writesOf(keys []string) (writes []txn.WriteEntry) {
	for _, key := range slices.Sorted(slices.Values(keys)) {
		writes = append(writes, txn.WriteEntry{OID: key})
	}
	return writes
}

func formatShards(shards []txn.ShardID) string { return strings.Trim(fmt.Sprintf("%d", shards), "[]") }

func (p *player) newCall(options Options) (c *Call, ignoresDeadline bool) {
	options.Profiles = &p.profiles
	options.CountShards = func(keys []string) int { return len(p.shardsOf(keys)) }
	options.Began = p.at.Now
	options.RenewalDelay = 100 * ms
	c = &Call{}
	p.omitted.Apply(c)
	ignoresDeadline = c.Begin(options)
	c.SetRoundTrip(ms)
	return c, ignoresDeadline
}

// earlier plays calls that reserve the keys unless those are free, and write them unless the calls are readers.
func (p *player) earlier() {
	keys := p.takeKeys()
	runs := p.takeDurations()
	if len(keys) == 0 || len(runs) == 0 {
		p.fail("expected a key and a duration")
		return
	}
	var writes []txn.WriteEntry
	if !p.takeWord("readers") {
		writes = writesOf(keys)
	}
	isIntent := p.takeWord("intent")
	isFree := p.takeWord("free")
	waited := p.takeOption("waited")
	outcome := p.takeOutcome()
	for _, run := range runs {
		c, _ := p.newCall(Options{})
		at := Moment{Now: p.at.Now}
		c.BeginRound(keys, p.shardsOf(keys), isIntent, at)
		at.Now += waited
		if !isFree {
			c.Reserved(p.shards[keys[0]], true, at.Now)
		}
		c.AfterRead(Blockage{}, waited, 0, at)
		c.ResumeFunction(at)
		at.Now += run
		c.BeginCommit(writes, at)
		c.End(outcome, at.Now)
	}
}

func (p *player) begin() {
	call, ignoresDeadline := p.newCall(Options{
		IsRenewal: p.takeWord("renewal"), IsRemote: p.takeWord("remote"),
		ExcludesFunction: p.takeWord("excludes-function"),
		Age:              p.takeOption("age"), FirstRun: p.takeOption("first-run"),
	})
	p.call = call
	p.sent = nil
	p.isWaiting = false
	p.at.Deadline = 0
	if timeout := p.takeOption("deadline"); timeout != 0 && !ignoresDeadline {
		p.at.Deadline = p.at.Now + timeout
	}
	p.decideIf(ignoresDeadline, "ignore the deadline")
}

func (p *player) beginRound() {
	keys := p.takeKeys()
	if len(keys) == 0 {
		p.fail("expected a key, such as a@1")
	}
	p.round = p.shardsOf(keys)
	p.read(p.round, p.call.BeginRound(keys, p.round, p.takeWord("intent"), p.at))
}

func (p *player) read(shards []txn.ShardID, round Round) {
	p.isAwaited = round.IsAwaited
	p.withdrawPromise(round.Renew)
	expiring := p.call.RenewExpiring(p.at.Now)
	p.decideIf(len(expiring) > 0, "renew %s", formatShards(expiring))
	p.send(shards)
}

func (p *player) withdrawPromise(shards []txn.ShardID) {
	p.decideIf(len(shards) > 0, "withdraw the promise at %s", formatShards(shards))
}

func (p *player) send(shards []txn.ShardID) {
	p.sent = shards
	switch flags := p.call.Request(!p.isWaiting, p.at); {
	case flags.Place == PlaceNone:
		p.decide("bypass the queues at %s", formatShards(shards))
	case !flags.LimitsWait:
		p.decide("wait at %s", formatShards(shards))
	case flags.WaitMax <= 0:
		p.decide("try %s", formatShards(shards))
	default:
		p.decide("wait at %s for up to %v", formatShards(shards), time.Duration(flags.WaitMax))
	}
}

func (p *player) respond(blocked Blockage, reserves bool) {
	if len(p.sent) == 0 {
		p.fail("no request has been sent")
	}
	waited := p.takeOption("waited")
	took := p.takeOption("took")
	p.at.Now += waited + took
	for _, shard := range p.sent {
		if reserves && (shard != blocked.Shard || blocked.Queued) {
			p.call.Reserved(shard, true, p.at.Now)
		}
	}
	p.sent = nil
	if p.isWaiting {
		p.follow(p.call.AfterWait(blocked, waited, p.at))
	} else {
		p.follow(p.call.AfterRead(blocked, waited, took, p.at))
	}
}

func (p *player) follow(step Step) {
	if step.Release {
		p.release(p.call.Release(p.at))
	}
	switch {
	case step.Refuse:
		p.decide("refuse after %v in queues", time.Duration(step.Waited))
	case p.isWaiting && step.Read == NoKeys:
		p.decide("stop waiting")
	case p.isWaiting:
		p.send(p.call.RenewAll(p.at.Now))
	case step.Read == NoKeys:
		p.resumeFunction()
	default:
		shards := slices.DeleteFunc(slices.Clone(p.round), func(shard txn.ShardID) bool { return !step.Reads(shard) })
		p.read(shards, p.call.RepeatRound(shards))
	}
}

func (p *player) release(release Release) {
	var shards []txn.ShardID
	for _, held := range release.Held {
		shards = append(shards, held.Shard)
	}
	p.decide("release %s", cmp.Or(formatShards(shards), "nothing"))
}

func (p *player) resumeFunction() {
	if checkAt := p.call.ResumeFunction(p.at); checkAt != 0 {
		p.decide("run with a turn of %v", time.Duration(checkAt-p.at.Now))
	} else {
		p.decide("run")
	}
}

func (p *player) describeFlags() {
	flags := p.call.Request(true, p.at)
	p.decideIf(flags.Place == PlaceByAge, "queue with age %v", time.Duration(p.at.Now-flags.Priority))
	p.decideIf(flags.Place == PlaceFirst, "queue first")
	p.decideIf(flags.Place == PlaceNone, "bypass the queues")
	p.decideIf(flags.ReserveAll, "reserve all keys")
	p.decideIf(flags.Optimistic, "optimistic")
	p.decideIf(flags.LastWait, "promise the last wait")
	p.decideIf(flags.KeepsTurn, "keep the turn")
	p.decideIf(flags.Extension != 0, "extend the timeout by %v", time.Duration(flags.Extension))
}

func (p *player) holdRequest() {
	if p.isAwaited {
		p.withdrawPromise(p.call.RequestHeld())
	} else {
		p.decide("tell no shard")
	}
}

func (p *player) commit() {
	if key := p.call.BeginCommit(writesOf(p.takeKeys()), p.at).SkipFor; key != "" {
		p.decide("skip it, and expect a conflict at %s", key)
	} else {
		p.decide("send it")
	}
}

func (p *player) reject() {
	for _, shard := range p.shardsOf(p.takeKeys()) {
		p.call.Reserved(shard, true, p.at.Now)
	}
	rejection := p.call.Rejected(p.at.Now)
	p.decideIf(rejection.IsGranted, "retry in the queues")
	p.decideIf(!rejection.IsGranted, "back off")
	p.decideIf(rejection.HasNewPriority, "take a new priority")
	p.decideIf(rejection.OverlongRun != 0, "no turn covers %v", time.Duration(rejection.OverlongRun))
}

func (p *player) beginWait() {
	p.isWaiting = p.call.BeginWait()
	if p.isWaiting {
		p.send(p.call.RenewAll(p.at.Now))
	} else {
		p.decide("back off")
	}
}

func (p *player) reportSilence() {
	if left := p.call.ShardSilent(p.takeDuration(), p.at); left > 0 {
		p.decide("wait for %v more", time.Duration(left))
	} else {
		p.decide("stop waiting")
	}
}

func (p *player) retry() {
	p.decideIf(p.call.BeginRetry(p.isWaiting, p.at.Now), "be strict")
	p.sent = nil
	p.isWaiting = false
	p.resumeFunction()
}

func (p *player) end() {
	release := p.call.Release(p.at)
	p.release(release)
	p.decideIf(release.WroteNothing, "say that it wrote nothing")
	shard := p.call.End(p.takeOutcome(), p.at.Now)
	p.decideIf(shard != 0, "count a refusal at %d", shard)
	p.call = nil
}
