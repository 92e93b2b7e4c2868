package group

import "github.com/viewline/viewline/replication/vr/core"

// membersMax is the largest group that is simulated.
const membersMax = 7

// faultProfile holds the parameters that a seed determines: which faults are enabled, how often they occur, and the
// replicas' limits. Rates are per thousand; zero disables a fault.
type faultProfile struct {
	members    int
	durability core.Durability
	// safetyTicks is the duration of the safety phase.
	safetyTicks int

	network  networkProfile
	disk     diskProfile
	process  processProfile
	client   clientProfile
	limits   limits
	handover handoverProfile
	damage   damageProfile
	chunks   chunkProfile
	slow     slowProfile
	behind   writeBehindProfile
	archive  archiveProfile
	leases   leaseProfile
	stale    staleProfile

	reconfiguration reconfigurationProfile
	wipes           wipeProfile
	witnesses       witnessProfile
}

// networkProfile describes the faults of messages and links. Durations are in moments.
type networkProfile struct {
	loss, duplicate  int // of messages
	delayMax         instant
	tail             int // messages that take up to tailMax
	tailMax          instant
	clog             int // clogs that begin, per tick
	partition        int // symmetric partitions that begin, per tick
	oneWay           int // one-way partitions, per tick
	isolatePrimary   int // partitions that isolate a primary, per tick
	clogCapacity     int // messages that a clogged link buffers; further ones are lost
	partitionTickMax int
	// starved are kinds of messages that are lost or delayed more often than all others.
	starved     [core.KindNewCommitted + 1]bool
	starvedLoss int
	starvedLate int
}

// diskProfile describes disk latency and the effect of a crash.
type diskProfile struct {
	slow       int // writes that take up to slowMax
	slowMax    instant
	powerFails bool // a crash loses unsynced writes; otherwise only the process dies
	flush      int  // writes after which everything is synced in the background, with DurabilityAsync
}

// processProfile describes the faults of processes and clocks.
type processProfile struct {
	crash        int // of a random replica, per tick
	crashAll     int // of all at once, or of several, per tick
	crashPrimary int // of a primary, per tick
	crashAtStep  int // between two steps of a Ready, per Ready
	downTickMax  int
	pause        int // of a random replica, per tick
	pauseTickMax int
	drift        bool // clocks of different rates
	stop         int  // clean shutdowns of a random replica, per tick; not with DurabilitySync
	gather       int  // inputs after which a replica waits for more before it processes them
	transferLoss int  // of checkpoint transfers
}

// clientProfile describes the client.
type clientProfile struct {
	everyTickMax int // between two requests
	reads        int // requests that are reads
	misdirected  int // requests to any replica, not to a primary
	batchMax     int // operations in a request
	fillerMax    int // bytes that make an operation larger
}

// limits are the replicas' timeouts, in ticks, and size limits.
type limits struct {
	config          core.Config
	checkpointEvery core.OpNumber
	inboxMax        int
	inputsMax       int // inputs that a replica takes before it handles a Ready
}

// groupSizes lists the group sizes, repeated according to their weight.
func groupSizes() []int {
	return []int{1, 2, 3, 3, 3, 3, 3, 3, 3, 3, 3, 4, 4, 5, 5, 5, 5, 5, 5, 6, 7, 7}
}

// drawProfile draws the fault profile of a seed. Each fault is enabled in about half of the seeds, so that faults that
// mask each other also occur alone.
func drawProfile(seed uint64) faultProfile {
	s := newStream(seed, streamProfile)
	sizes := groupSizes()
	m := faultProfile{
		members:     sizes[s.below(len(sizes))],
		safetyTicks: s.between(120, 420),
		network:     drawNetwork(&s),
		disk:        drawDisk(&s),
		process:     drawFaults(&s),
		client: clientProfile{
			everyTickMax: s.between(1, 12),
			reads:        s.between(50, 400),
			misdirected:  s.between(0, 100),
			batchMax:     s.between(1, 6),
			fillerMax:    s.between(0, 40),
		},
		limits:   drawLimits(&s),
		handover: drawHandovers(seed),
		damage:   drawDamage(seed),
		chunks:   drawChunks(seed),

		reconfiguration: drawReconfigurations(seed),
		wipes:           drawWipes(seed),
	}
	m.witnesses = drawWitnesses(seed, m.members)
	drawStarved(&s, &m.network)
	if intense := s.chance(300); intense {
		m.intensify(s.between(2, 4))
	}
	return m
}

// drawStarved chooses, in half of the seeds, a few kinds of messages that rarely arrive. Many bugs show only while some
// response is missing.
func drawStarved(s *stream, n *networkProfile) {
	for range sometimes(s, 1, 3) {
		n.starved[s.between(int(core.KindPrepare), int(core.KindProbeOK))] = true
	}
	n.starvedLoss, n.starvedLate = s.between(0, 900), s.between(0, 900)
}

// Choice selects the durability mode of a run.
type Choice uint8

// The choices. With ChoiceDrawn half of the seeds have DurabilitySync, a quarter DurabilityAsync and a quarter
// DurabilityMemory.
const (
	ChoiceDrawn Choice = iota
	ChoiceSync
	ChoiceAsync
	ChoiceMemory
	// ChoiceLossy is DurabilityAsync in half of the seeds and DurabilityMemory in the others.
	ChoiceLossy
)

// drawDurability draws the durability mode and its faults. It has its own random stream, so that it does not change the
// runs with DurabilitySync.
func (p *faultProfile) drawDurability(seed uint64, choice Choice) {
	s := newStream(seed, streamDurability)
	drawn, which := s.chance(500), core.DurabilityAsync+core.Durability(s.below(2))
	switch {
	case choice == ChoiceSync || choice == ChoiceDrawn && drawn:
		return
	case choice == ChoiceAsync || choice == ChoiceMemory:
		which = core.DurabilityAsync + core.Durability(choice-ChoiceAsync)
	}
	p.durability = which
	p.disk.flush = s.between(0, 500)
	p.process.stop = sometimes(&s, 1, 10)
	if s.chance(300) {
		p.network.starved[s.between(int(core.KindRecovery), int(core.KindRecoveryResponse))] = true
	}
}

// intensify makes the faults that cause view changes more frequent and shorter.
func (p *faultProfile) intensify(factor int) {
	for _, rate := range []*int{
		&p.network.partition, &p.network.oneWay, &p.network.isolatePrimary, &p.process.crash, &p.process.crashPrimary, &p.process.pause,
	} {
		*rate *= factor
	}
	for _, length := range []*int{&p.network.partitionTickMax, &p.process.downTickMax, &p.process.pauseTickMax} {
		*length = max(*length/factor, 2)
	}
}

// sometimes returns a rate between low and high in half of the seeds, and zero in the others.
func sometimes(s *stream, low, high int) int {
	on, rate := s.chance(500), s.between(low, high)
	if !on {
		return 0
	}
	return rate
}

func drawNetwork(s *stream) networkProfile {
	return networkProfile{
		loss:             sometimes(s, 1, 20) * s.between(1, 10),
		duplicate:        sometimes(s, 10, 300),
		delayMax:         momentsPerTick/2 + instant(sometimes(s, 1, 6*momentsPerTick)),
		tail:             sometimes(s, 5, 60),
		tailMax:          s.span(10, 120) * momentsPerTick,
		clog:             sometimes(s, 5, 60),
		partition:        sometimes(s, 3, 25),
		oneWay:           sometimes(s, 3, 25),
		isolatePrimary:   sometimes(s, 2, 20),
		clogCapacity:     s.between(2, 20),
		partitionTickMax: s.between(5, 80),
	}
}

func drawDisk(s *stream) diskProfile {
	return diskProfile{
		slow:       sometimes(s, 10, 400),
		slowMax:    s.span(1, 12) * momentsPerTick,
		powerFails: s.chance(500),
	}
}

func drawFaults(s *stream) processProfile {
	return processProfile{
		crash:        sometimes(s, 2, 30),
		crashAll:     sometimes(s, 1, 6),
		crashPrimary: sometimes(s, 1, 15),
		crashAtStep:  sometimes(s, 1, 12),
		downTickMax:  s.between(1, 60),
		pause:        sometimes(s, 2, 20),
		pauseTickMax: s.between(2, 60),
		drift:        s.chance(500),
		gather:       sometimes(s, 50, 500),
		transferLoss: sometimes(s, 50, 500),
	}
}

func drawLimits(s *stream) limits {
	heartbeat := s.between(1, 3)
	// The slowest clock's heartbeat must come before the fastest clock's timeout.
	shortest := 2*heartbeat + s.between(2, 8)
	config := core.Config{
		HeartbeatTicks:     heartbeat,
		ViewChangeTicksMin: shortest,
		ViewChangeTicksMax: shortest + s.between(2, 10),
		ResendTicks:        s.between(2, 5),
		InFlightMax:        32,
		BatchEntriesMax:    64,
		BatchBytesMax:      1 << 16,
		ProposalsBytesMax:  1 << 16,
		ReadsMax:           64,
	}
	if tiny := s.chance(500); tiny {
		config.InFlightMax = s.between(1, 4)
		config.BatchEntriesMax = s.between(1, 4)
		config.BatchBytesMax = s.between(32, 128)
		config.ProposalsBytesMax = s.between(64, 256)
		config.ReadsMax = s.between(1, 3)
	}
	return limits{
		config:          config,
		checkpointEvery: core.OpNumber(s.between(4, 4<<s.below(5))), // most often small ones
		inboxMax:        s.between(8, 64),
		inputsMax:       s.between(1, 2<<s.below(5)),
	}
}
