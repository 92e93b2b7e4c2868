package bank

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/verify/workload"
	"github.com/viewline/viewline/txn"
)

// Initial is the initial balance of every account.
const Initial = 1000

// batch is the number of accounts that one transaction opens or one read fetches.
const batch = 500

// sumPause lets transfers commit between two reads of SumAndAbort.
const sumPause = 5 * time.Millisecond

// ErrAudit means that the stored data contradicts the results of the transfers.
var ErrAudit = errors.New("bank: audit failed")

func account(n int) string { return fmt.Sprintf("bank/account/%06d", n) }

// KeyNextTo returns a key that sorts directly after account n. With range placement both are on the same shard, unless
// a split falls between them.
func KeyNextTo(n int, name string) string { return account(n) + "/" + name }

// Setup creates the accounts with their initial balance. Existing accounts are not changed.
func (l *Ledger) Setup(ctx context.Context, c *clerk.Clerk) error {
	for first := 0; first < l.accounts; first += batch {
		oids := accounts(first, min(first+batch, l.accounts))
		err := c.Update(ctx, func(tx *clerk.Txn) error {
			values, err := tx.GetMulti(ctx, oids...)
			if err != nil {
				return err
			}
			for i, value := range values {
				if !value.Present {
					err = errors.Join(err, tx.Put(oids[i], []byte(strconv.Itoa(Initial))))
				}
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("bank: open accounts: %w", err)
		}
	}
	return nil
}

func accounts(first, end int) []string {
	oids := make([]string, 0, end-first)
	for n := first; n < end; n++ {
		oids = append(oids, account(n))
	}
	return oids
}

// Transfer is one transfer of money.
type Transfer struct {
	ID       string
	From, To int
	Amount   int64
	// markers are the two keys that prove the transfer. shards are all shards that the transfer uses.
	shards  []txn.ShardID
	markers [2]string
}

// NewTransfer describes a transfer and chooses its markers: one on the shard of the paying account, and one on the
// shard of the receiving account, or on another shard if both accounts share one. So every transfer uses two shards,
// unless the cluster has only one or uses range placement.
func NewTransfer(c *clerk.Clerk, id string, from, to int, amount int64) Transfer {
	t := Transfer{ID: id, From: from, To: to, Amount: amount}
	payer, payee := shardOf(c, account(from)), shardOf(c, account(to))
	t.markers[0] = findMarkerKey(c, KeyNextTo(from, "transfer/"+id+"/0"), func(s txn.ShardID) bool { return s == payer })
	t.markers[1] = findMarkerKey(c, KeyNextTo(to, "transfer/"+id+"/1"), func(s txn.ShardID) bool { return s != payer && (s == payee || payee == payer) })
	for _, shard := range []txn.ShardID{payer, payee, shardOf(c, t.markers[0]), shardOf(c, t.markers[1])} {
		if !slices.Contains(t.shards, shard) {
			t.shards = append(t.shards, shard)
		}
	}
	return t
}

func shardOf(c *clerk.Clerk, oid string) txn.ShardID { return txn.ShardID(c.ShardOf(oid)) }

// markerTriesMax limits the keys that are tried for a marker. With two shards, the probability that none fits is 2^-64.
const markerTriesMax = 64

// findMarkerKey tries keys until one is on a suitable shard, which takes as many tries on average as there are shards.
// If it finds none, it returns stem.
func findMarkerKey(c *clerk.Clerk, stem string, fits func(txn.ShardID) bool) string {
	for n := range markerTriesMax {
		if oid := fmt.Sprintf("%s/%d", stem, n); fits(shardOf(c, oid)) {
			return oid
		}
	}
	return stem
}

// Do runs the transfer. If the balance is too low, the whole balance is transferred. The error is the clerk's.
func (t Transfer) Do(ctx context.Context, c *clerk.Clerk) error {
	return c.Update(ctx, func(tx *clerk.Txn) error {
		values, err := tx.GetMulti(ctx, account(t.From), account(t.To))
		if err != nil {
			return err
		}
		from, err := balance(values[0])
		if err != nil {
			return err
		}
		to, err := balance(values[1])
		if err != nil {
			return err
		}
		amount := min(t.Amount, from)
		text := []byte(strconv.FormatInt(amount, 10))
		return errors.Join(
			tx.Put(account(t.From), []byte(strconv.FormatInt(from-amount, 10))),
			tx.Put(account(t.To), []byte(strconv.FormatInt(to+amount, 10))),
			tx.Put(t.markers[0], text), tx.Put(t.markers[1], text))
	})
}

func balance(value clerk.Value) (int64, error) {
	if !value.Present {
		return 0, fmt.Errorf("%w: an account is missing", ErrAudit)
	}
	amount, err := strconv.ParseInt(string(value.Bytes), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", ErrAudit, err)
	}
	return amount, nil
}

// CheckTotal returns the sum of all balances in one snapshot. If the sum has changed, the error is ErrAudit.
func (l *Ledger) CheckTotal(ctx context.Context, c *clerk.Clerk) (total int64, err error) {
	err = c.View(ctx, func(s *clerk.Snapshot) (err error) {
		total, err = l.sum(ctx, s, batch, 0)
		return err
	})
	return total, err
}

// SumAndAbort is a step that sums all balances in a transaction that it aborts, so that nothing validates the reads. It
// pauses between them. If the sum has changed, the error is ErrAudit. It ignores the errors that faults cause.
func (l *Ledger) SumAndAbort(ctx context.Context, client *workload.Client) error {
	if client.Steps == 0 { // the state of a run may be stale, and that of a new clerk could even precede Setup
		if _, err := l.CheckTotal(ctx, client.Clerk); errors.Is(err, ErrAudit) {
			return err
		}
	}
	size := min(batch, 1+l.accounts/(2+client.Random.IntN(4)))
	var err error
	if client.Steps%2 == 0 {
		err = l.sumInUpdate(ctx, client.Clerk, size)
	} else {
		tx := client.Clerk.Begin()
		defer tx.Abort()
		_, err = l.sum(ctx, tx, size, sumPause)
	}
	if errors.Is(err, ErrAudit) {
		return fmt.Errorf("a run did not see one state: %w", err)
	}
	return nil
}

// sumInUpdate returns the error of one run of Update, which reads in another way than a transaction from Begin. It then
// cancels the call, so that the run is not validated or repeated.
func (l *Ledger) sumInUpdate(ctx context.Context, c *clerk.Clerk, size int) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	_ = c.Update(ctx, func(tx *clerk.Txn) error { // it always fails
		_, err = l.sum(ctx, tx, size, sumPause)
		cancel()
		return context.Canceled
	})
	return err
}

// sum reads size accounts at a time, with a pause after each read, and checks their total.
func (l *Ledger) sum(ctx context.Context, from clerk.Reader, size int, pause time.Duration) (total int64, _ error) {
	for first := 0; first < l.accounts; first += size {
		values, err := from.GetMulti(ctx, accounts(first, min(first+size, l.accounts))...)
		if err != nil {
			return total, err
		}
		for _, value := range values {
			amount, err := balance(value)
			if err != nil {
				return total, err
			}
			total += amount
		}
		time.Sleep(pause)
	}
	if want := int64(l.accounts) * Initial; total != want {
		return total, fmt.Errorf("%w: the balances add up to %d, want %d", ErrAudit, total, want)
	}
	return total, nil
}
