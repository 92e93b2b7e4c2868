package main

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/peers/internal/costs"
	"github.com/viewline/viewline/bench/peers/internal/features"
	"github.com/viewline/viewline/bench/peers/internal/loads"
	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/bench/peers/internal/worker"
	"github.com/viewline/viewline/internal/measure/runner"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/txn"
)

// The groups of rows.
const (
	groupLoads    = "loads"
	groupFeatures = "features"
	groupCosts    = "costs"
)

// The defaults of --duration.
const (
	loadDuration     = 3 * time.Second
	wholeRunDuration = 10 * time.Second
	featureDuration  = 400 * time.Millisecond
)

// ownPeers is the value of --with that gives each row its first peer.
const ownPeers = "peers"

// The indexes of a pair's sides.
const ours, theirs = 0, 1

// row is an entry of a group. It has the field of its group.
type row struct {
	name, group, description string
	peers                    []string
	size                     int // the default; 0 for a load
	load                     loads.Row
	feature                  features.Row
	cost                     costs.Row
}

func allRows() (rows []row) {
	for _, r := range loads.Rows() {
		peers := slices.DeleteFunc([]string{side.Etcd, side.Postgres}, func(peer string) bool { return !r.RunsOn(peer) })
		rows = append(rows, row{name: r.Name, group: groupLoads, description: r.Description, peers: peers, load: r})
	}
	sized := func(name, group string, size int, peers ...string) row {
		return row{name: name, group: group, description: "size " + runner.Number(float64(size)), peers: peers, size: size}
	}
	for _, r := range features.Rows() {
		entry := sized(r.Name, groupFeatures, r.Size, r.Peer())
		entry.feature = r
		rows = append(rows, entry)
	}
	for _, r := range costs.Rows() {
		entry := sized(r.Name, groupCosts, r.Size, side.Bbolt, side.Badger)
		entry.cost = r
		rows = append(rows, entry)
	}
	return rows
}

// setting is a row at one size, with its two sides.
type setting struct {
	row
	label   string // the row's name, and its size unless that is the default
	size    int
	callers int
	inTurns bool          // otherwise the sides run one after the other
	jobs    [2]worker.Job // without their directories and round
}

func (s *setting) String() string { return s.label }

// other returns the name of the side that viewline is compared with.
func (s *setting) other() string { return s.jobs[theirs].Name }

// comparesBuilds reports whether --with names a build.
func (o options) comparesBuilds() bool {
	return !slices.Contains([]string{ownPeers, side.Etcd, side.Postgres, side.Badger, side.Bbolt}, o.with)
}

// otherOf returns the name of a row's other side, or "" if the row cannot run with these options.
func (o options) otherOf(r row) string {
	isReplicated := r.group == groupFeatures && o.setup != features.Single
	switch {
	case isReplicated && r.feature.IsEmbedded():
		return ""
	case o.comparesBuilds():
		return side.Old
	case isReplicated && o.with == ownPeers: // the floor of replication is the same row on one node
		return string(features.Single)
	case o.with == ownPeers && len(r.peers) > 0:
		return r.peers[0]
	case !isReplicated && slices.Contains(r.peers, o.with):
		return o.with
	}
	return ""
}

func (o options) defaultRows() string {
	switch o.with {
	case ownPeers, side.Badger:
		return groupFeatures
	case side.Bbolt:
		return groupCosts
	default:
		return groupLoads
	}
}

// settings returns what --rows and --sizes select. A pattern skips the rows that the other side cannot run.
func (o options) settings() (settings []*setting, _ error) {
	for item := range strings.SplitSeq(cmp.Or(o.rows, o.defaultRows()), ",") {
		pattern, size, _ := strings.Cut(item, ":")
		rows := slices.DeleteFunc(allRows(), func(r row) bool {
			isMatch, _ := path.Match(pattern, r.name)
			return !isMatch && pattern != r.group || o.otherOf(r) == ""
		})
		if len(rows) == 0 {
			return nil, fmt.Errorf("%q matches no row that runs with %s and the setup %s; --help lists the rows",
				pattern, o.with, o.setup)
		}
		for _, r := range rows {
			more, err := o.settingsOf(r, size)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", r.name, err)
			}
			for _, s := range more {
				if !slices.ContainsFunc(settings, func(earlier *setting) bool { return earlier.label == s.label }) {
					settings = append(settings, s)
				}
			}
		}
	}
	return settings, nil
}

// settingsOf returns a row at a size, or else at each factor of --sizes.
func (o options) settingsOf(r row, size string) (settings []*setting, _ error) {
	if r.group == groupLoads {
		if size != "" {
			return nil, errors.New("a load has no size; use the load flag --keys")
		}
		s, err := o.loadSetting(r)
		return []*setting{s}, err
	}
	if len(o.loadFlags) > 0 || o.newFlags != "" {
		return nil, errors.New("load flags apply only to loads")
	}
	for text := range strings.SplitSeq(cmp.Or(size, o.sizes), ",") {
		n, _ := strconv.ParseFloat(text, 64) // 0 if it is malformed
		if size == "" {
			n *= float64(r.size)
		}
		if !(n > 0 && n <= features.SizeMax) {
			return nil, fmt.Errorf("%q gives no size from 1 to %d", text, features.SizeMax)
		}
		settings = append(settings, o.sizedSetting(r, int(max(1, n+0.5))))
	}
	return settings, nil
}

// jobs returns the parts of both jobs that all groups have.
func (o options) jobs(r row, duration time.Duration) (jobs [2]worker.Job) {
	duration = cmp.Or(o.duration, duration)
	for i, name := range []string{ours: side.Viewline, theirs: o.otherOf(r)} {
		jobs[i].Spec = side.Spec{Name: name, Seed: o.seed, WarmUp: cmp.Or(o.warmUp, duration/5), Duration: duration}
	}
	return jobs
}

// sizedSetting returns the setting of a feature or a cost.
func (o options) sizedSetting(r row, size int) *setting {
	s := &setting{row: r, label: r.name, size: size, callers: 1, jobs: o.jobs(r, featureDuration)}
	if size != r.size {
		s.label = fmt.Sprint(r.name, ":", size)
		s.description = "size " + runner.Number(float64(size))
	}
	if r.group == groupCosts {
		r.cost.Size = size
		s.jobs[ours].Cost, s.jobs[theirs].Cost = &r.cost, &r.cost
		return s
	}
	if r.feature.Callers > 0 {
		s.callers, s.inTurns = r.feature.Callers, true
	}
	for i := range s.jobs {
		s.jobs[i].Feature = &features.Setting{Row: r.name, Size: size, Setup: o.setup}
	}
	if s.other() == string(features.Single) {
		s.jobs[theirs].Feature.Setup = features.Single
	}
	return s
}

func (o options) loadSetting(r row) (*setting, error) {
	r.load.Clients = o.clients
	shared, err := r.load.With(o.loadFlags)
	if err != nil {
		return nil, err
	}
	changed, err := shared.With(strings.Fields(o.newFlags))
	if err != nil {
		return nil, fmt.Errorf("--new-flags: %w", err)
	}
	s := &setting{row: r, label: r.name, callers: max(shared.Callers, changed.Callers), inTurns: true}
	if !o.comparesBuilds() {
		if !shared.RunsOn(o.otherOf(r)) {
			return nil, fmt.Errorf("%s cannot run it with these load flags", o.otherOf(r))
		}
		s.inTurns = shared.PeersTakeTurns()
		shared.Placement, changed.Placement = placementOf(shared), placementOf(changed)
	}
	s.jobs = o.jobs(r, loadDuration)
	if !s.inTurns {
		s.jobs = o.jobs(r, wholeRunDuration)
	}
	s.jobs[ours].Load, s.jobs[theirs].Load = &changed, &shared
	return s, nil
}

// placementOf returns the shard of each key in a new cluster. A worker cannot compute that, because the packages that
// it may import must exist in earlier commits.
func placementOf(r loads.Row) []txn.ShardID {
	ids := make([]uint32, r.Shards)
	for i := range ids {
		ids[i] = uint32(i + 1)
	}
	slots := placement.Even(ids)
	shards := make([]txn.ShardID, r.Keys)
	for _, oid := range bench.NewKeyspace(bench.RangedPrefix, r.Keys, func(string) txn.ShardID { return 1 }).OIDs() {
		number := loads.KeyNumber(oid)
		shards[number] = txn.ShardID(slots[placement.Slot(oid)])
		if r.Ranged {
			shards[number] = txn.ShardID(rangeOf(number, r))
		}
	}
	return shards
}

// rangeOf returns the shard of a key number, with the splits of bench.OwnOptions.Ranged.
func rangeOf(number int, r loads.Row) int {
	shard := 1
	for shard < r.Shards && number >= r.Keys*shard/r.Shards {
		shard++
	}
	return shard
}
