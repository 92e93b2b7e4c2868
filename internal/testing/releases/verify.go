package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/verify/check"
)

// transactionsMin is the length of the shortest history that proves anything.
const transactionsMin = 20

// compareTimeout only ends a hang, so it is far above what a slow machine needs to compare the replicas.
const compareTimeout = 2 * time.Minute

var (
	errShort = errors.New("too few transactions to prove anything")
	errSum   = errors.New("the counter does not match the number of additions")
)

// verify checks that the histories together are strictly serializable. It appends a read of all keys, so that a lost
// write is found even if no transaction read it. Then it checks the counter and compares the replicas' states.
func verify(ctx context.Context, histories []string) error {
	recorder := &recorder{}
	for _, path := range histories {
		before := recorder.count()
		if err := recorder.read(path); err != nil {
			return err
		}
		if recorder.count()-before < transactionsMin {
			return fmt.Errorf("%s: %w", path, errShort)
		}
	}
	if err := readAll(ctx, recorder); err != nil {
		return err
	}
	if err := check.Strict(recorder.History); err != nil {
		return err
	}
	if err := awaitEqualStates(ctx); err != nil {
		return err
	}
	fmt.Printf("SERIALIZABLE: %d transactions, %d additions; all states are equal\n", recorder.count(), recorder.Added)
	return nil
}

// readAll adds a read of all keys to the history, and checks that each addition was applied exactly once.
func readAll(ctx context.Context, recorder *recorder) error {
	c, err := dial(ctx, recorder)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	oids := make([]string, keyCount)
	for n := range oids {
		oids[n] = oid(n)
	}
	_, err = c.GetMulti(ctx, oids...)
	history := recorder.History // the counter is not part of it
	value, sumErr := c.Get(ctx, sum)
	recorder.History = history
	if sumErr == nil && string(value) != strconv.Itoa(recorder.Added) {
		sumErr = fmt.Errorf("%w: it is %s, but %d were acknowledged", errSum, value, recorder.Added)
	}
	return errors.Join(err, sumErr, c.Close())
}

// awaitEqualStates waits until the replicas of each group have applied the same operations, and compares their states.
func awaitEqualStates(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	options := route.Options{Coordinators: coordinators()}
	if identity := os.Getenv("VIEWLINE_IDENTITY"); identity != "" {
		source, err := certs.Open(identity, nil)
		if err != nil {
			return err
		}
		options.Dial = append(options.Dial, source.DialOption(certs.ClientOptions{}))
	}
	router, err := route.Open(ctx, options)
	if err != nil {
		return err
	}
	err = operator.Poll(ctx, func() error {
		groups := operator.GroupsOf(router.SettledMap(ctx))
		return operator.CompareStates(operator.SurveyStates(ctx, groups, options.Dial...))
	})
	return errors.Join(err, router.Close())
}
