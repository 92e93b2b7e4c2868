package benchcmd

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/measure/ratio"
)

// openEndedRepeats is the default of --repeats with --precision or --budget.
const openEndedRepeats = 100

// stopping holds the limits that can end a sweep before its last round.
type stopping struct {
	precision percentage
	budget    time.Duration
	// intervals returns the estimates to which precision applies.
	intervals func([]sweep.Run) []ratio.Estimate
}

// percentage is a flag that holds a fraction.
type percentage float64

func (p *percentage) Set(text string) error {
	number, isPercent := strings.CutSuffix(strings.TrimSpace(text), "%")
	percent, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	if isValid := isPercent && err == nil && percent > 0 && percent < 100; !isValid {
		return errors.New("must be a percentage above 0% and below 100%, such as 5%")
	}
	*p = percentage(percent / 100)
	return nil
}

func (p *percentage) String() string {
	if *p == 0 {
		return ""
	}
	return fmt.Sprintf("%.3g%%", 100*float64(*p))
}

func (*percentage) Type() string { return "percent" }

func (f *sweepFlags) addStopping(flags *pflag.FlagSet) {
	flags.Var(&f.precision, "precision", fmt.Sprintf("add rounds until the interval of every throughput ratio is this "+
		"tight, such as 5%%; at least %d rounds, and without --repeats at most %d",
		sweep.RepeatsForInterval, openEndedRepeats))
	flags.DurationVar(&f.budget, "budget", 0, fmt.Sprintf("add rounds while the next is expected to end within this "+
		"total time, which includes the saved runs; without --repeats at most %d", openEndedRepeats))
}

// applyStopping validates the limits, and lifts the default of --repeats if there is another one.
func (f *sweepFlags) applyStopping(changed func(flag string) bool) error {
	if changed("budget") && f.budget <= 0 {
		return cli.Usagef("invalid --budget %v: must be positive, such as 10m", f.budget)
	}
	if f.isOpenEnded() && !changed("repeats") {
		f.repeats = openEndedRepeats
	}
	return nil
}

func (s *stopping) isOpenEnded() bool { return s.precision > 0 || s.budget > 0 }

// limit passes the limits to a sweep.
func (s *stopping) limit(options *sweep.Options) {
	options.Budget = s.budget
	if s.precision > 0 {
		options.IsPrecise = func(runs []sweep.Run) bool {
			estimates := s.intervals(runs)
			return len(estimates) > 0 && !slices.ContainsFunc(estimates, s.needsRounds)
		}
	}
}

// needsRounds reports whether an interval is too wide, and more rounds would narrow it.
func (s *stopping) needsRounds(e ratio.Estimate) bool {
	return e.Precision() > float64(s.precision) && !e.IsCoarse()
}

// widest returns the precision that the runs have reached, which is infinite unless they have intervals.
func (s *stopping) widest(runs []sweep.Run) (widest float64) {
	estimates := s.intervals(runs)
	if len(estimates) == 0 {
		return math.Inf(1)
	}
	for _, e := range estimates {
		widest = max(widest, e.Precision())
	}
	return widest
}

// throughputEstimates returns the ratios of a sweep's table or, if it has none, the throughput of each setting.
func throughputEstimates(axes []sweep.Axis, runs []sweep.Run) (estimates []ratio.Estimate) {
	for _, column := range ratioColumns(axes, runs) {
		estimates = append(estimates, throughputsOf(column.ratios)...)
	}
	if len(estimates) > 0 {
		return estimates
	}
	rates := map[string][]float64{}
	for _, run := range runs {
		setting := sweep.KnobsOf(run.Knobs)
		rate := cmp.Or(run.Result.CommitsPerSecond, 1/run.Result.Seconds) // as in a ratio, 0 counts as one commit
		rates[setting] = append(rates[setting], rate)
	}
	for _, of := range rates {
		estimates = append(estimates, ratio.Of(of))
	}
	return estimates
}

func (s *stopping) progressLine(step sweep.Step) string {
	setting := sweep.KnobsOf(step.Knobs)
	left := step.Left.Round(time.Second)
	if s.isOpenEnded() {
		return fmt.Sprintf("run %d: %s, repeat %d; up to %v left", step.Number, setting, step.Repeat, left)
	}
	return fmt.Sprintf("run %d of %d: %s, repeat %d; about %v left", step.Number, step.Of, setting, step.Repeat, left)
}

// stoppingNote returns a warning if another limit has ended the sweep before it reached --precision, or "".
func (f *sweepFlags) stoppingNote(rounds int, runs []sweep.Run) string {
	if f.precision == 0 {
		return ""
	}
	widest := f.widest(runs)
	if widest <= float64(f.precision) {
		return ""
	}
	limit := "--budget"
	if !slices.ContainsFunc(f.intervals(runs), f.needsRounds) {
		limit = "--duration, in a new directory"
	} else if rounds >= f.repeats {
		limit = "--repeats"
	}
	reached := fmt.Sprintf("the widest interval is ±%.1f%%", 100*widest)
	if math.IsInf(widest, 1) {
		reached = fmt.Sprintf("an interval needs %d rounds", ratio.PairsMin)
	}
	return fmt.Sprintf("warning: --precision %v was not reached by round %d: %s; raise %s\n",
		&f.precision, rounds, reached, limit)
}
