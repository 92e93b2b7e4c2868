// Package runner compares benchmark runs. Sweeps, the replication benchmark, and the comparisons with etcd and with a release use it.
//
// Schedule interleaves the settings in rounds, so that a machine that slows down affects all of them alike. Run executes the steps, and
// skips those whose results are already in a File. Summarize and PairedRatios compute the statistics, and Results formats them as text,
// Markdown or CSV. To add a system under test, write a Job whose Run function measures one setting.
package runner

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
)

// Step is one run of a setting.
type Step[S fmt.Stringer] struct {
	Setting S
	Round   int // from 1
	// BusyRetries counts the attempts before this one that were discarded for a busy host.
	BusyRetries int
}

// Name is a setting that has only a name.
type Name string

// String returns the name.
func (n Name) String() string { return string(n) }

// String identifies the step in errors.
func (s Step[S]) String() string {
	if s.BusyRetries > 0 {
		return fmt.Sprintf("%v, round %d, retry %d for a busy host", s.Setting, s.Round, s.BusyRetries)
	}
	return fmt.Sprintf("%v, round %d", s.Setting, s.Round)
}

// Schedule returns rounds that each run every setting once. The settings of a group run back to back. Each even round reverses the round
// before it, so that of any two settings each runs first equally often. Odd rounds are shuffled, unless random is nil.
func Schedule[S fmt.Stringer](groups [][]S, rounds int, random *rand.Rand) (steps []Step[S]) {
	var order []S
	for round := 1; round <= rounds; round++ {
		if round%2 == 0 {
			slices.Reverse(order)
		} else {
			order = nil
			for _, group := range shuffled(groups, random) {
				order = append(order, shuffled(group, random)...)
			}
		}
		for _, setting := range order {
			steps = append(steps, Step[S]{Setting: setting, Round: round})
		}
	}
	return steps
}

func shuffled[T any](values []T, random *rand.Rand) []T {
	values = slices.Clone(values)
	if random != nil {
		random.Shuffle(len(values), func(i, j int) { values[i], values[j] = values[j], values[i] })
	}
	return values
}

// Job is a list of steps and the system under test. S is a setting and R the result of a run. Only Steps and Run are required.
type Job[S fmt.Stringer, R any] struct {
	Steps []Step[S]
	// Run measures one step. number is the step's position for progress messages, from 1; stored steps count first.
	Run func(ctx context.Context, step Step[S], number int) (R, error)
	// Stored returns the result that an earlier call stored for a step, or nil. It is called for all steps before the first run.
	Stored func(Step[S]) (*R, error)
	// File receives each new result.
	File *File
	// Void matches the error of a run that measured nothing. VoidMax consecutive void runs end the job. Until then, the step is retried if
	// RetryVoid is set. Otherwise it is skipped, and its error is returned at the end.
	Void      error
	VoidMax   int
	RetryVoid bool
	// Stolen returns the fraction of the CPU time that the host stole during a run, or 0 if that is not known. A run
	// with too much is repeated up to BusyRetries times, after which the job ends with ErrInconclusive. If BusyRetries
	// is 0, every run counts. The job cannot wait for a quiet host instead: an idle machine has no time to steal.
	Stolen      func(R) float64
	BusyRetries int
	// Enough ends the job early. It receives the results of the earlier rounds, before each round after the last one
	// that has a stored result. A round that has begun is therefore completed.
	Enough func(results []R) bool
}

// Run executes the steps that have no stored result. It returns the stored and the new results in the order of the steps, also with an
// error.
func Run[S fmt.Stringer, R any](ctx context.Context, job Job[S, R]) (results []R, err error) {
	if job.Stolen == nil {
		job.Stolen = func(R) float64 { return 0 }
	}
	byStep, number := make([]*R, len(job.Steps)), 1
	for i := 0; job.Stored != nil && i < len(job.Steps); i++ {
		byStep[i], err = job.Stored(job.Steps[i])
		switch {
		case err != nil:
			return nil, err
		case byStep[i] == nil:
		case judge(job.Stolen(*byStep[i]), 0, job.BusyRetries) != accept:
			return nil, fmt.Errorf("%v: the stored run was measured on a busy host; start again, or pass --%s 0",
				job.Steps[i], BusyRetriesFlag)
		default:
			number++
		}
	}
	err = job.runMissing(ctx, byStep, number)
	return completed(byStep), err
}

func completed[R any](byStep []*R) (results []R) {
	for _, result := range byStep {
		if result != nil {
			results = append(results, *result)
		}
	}
	return results
}

// endsBefore reports whether Enough ends the job before a step.
func (job Job[S, R]) endsBefore(i int, byStep []*R) bool {
	beginsRound := i > 0 && job.Steps[i].Round != job.Steps[i-1].Round
	return job.Enough != nil && beginsRound && len(completed(byStep[i:])) == 0 && job.Enough(completed(byStep))
}

func (job Job[S, R]) runMissing(ctx context.Context, byStep []*R, number int) (skipped error) {
	void := 0
	for i, step := range job.Steps {
		if byStep[i] != nil {
			continue
		}
		if job.endsBefore(i, byStep) {
			break
		}
		for byStep[i] == nil {
			result, err := job.runOnQuietHost(ctx, &step, number)
			if err == nil && job.File != nil {
				err = job.File.Append(result)
			}
			if err == nil {
				byStep[i], void = &result, 0
				break
			}
			err = fmt.Errorf("%v: %w", step, err)
			if !errors.Is(err, job.Void) || ctx.Err() != nil {
				return err
			}
			void++
			if void >= job.VoidMax {
				return errors.Join(skipped, err)
			}
			if !job.RetryVoid {
				skipped = errors.Join(skipped, err)
				break
			}
		}
		number++
	}
	return skipped
}

// runOnQuietHost runs a step until judge accepts its result, and counts the retries in it.
func (job Job[S, R]) runOnQuietHost(ctx context.Context, step *Step[S], number int) (R, error) {
	for ; ; step.BusyRetries++ {
		result, err := job.Run(ctx, *step, number)
		if err != nil {
			return result, err
		}
		stolen := job.Stolen(result)
		switch judge(stolen, step.BusyRetries, job.BusyRetries) {
		case accept:
			return result, nil
		case giveUp:
			return result, fmt.Errorf("%w, and stole %.1f %% of the CPU time in the last of %d attempts",
				ErrInconclusive, 100*stolen, 1+step.BusyRetries)
		case retry:
		}
	}
}
