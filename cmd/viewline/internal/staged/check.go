package staged

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/linked"
	"github.com/viewline/viewline/cmd/viewline/internal/sorter"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/txn"
)

// state is a key before and after the import.
type state struct {
	name          string // without the structure's prefix
	before, after clerk.Value
	written       bool // the file has the key
	expires       bool // the file gives it an expiry that has not passed
}

func (s state) changes() bool {
	return s.before.Present != s.after.Present || !bytes.Equal(s.before.Bytes, s.after.Bytes)
}

// format has the rules of one kind of structure. Keys that must agree are far apart, so add turns each key into claims
// about a subject, such as a row, and judge then gets all claims about one subject.
type format interface {
	// add gets the keys in the order of sectionsOf.
	add(key state) error
	// isIndependent reports whether the remaining keys need not agree with any stored one.
	isIndependent() bool
	// finish follows the last add.
	finish() error
	judge(subject string, claims iter.Seq[[]byte]) error
}

// scanFunc returns the stored keys of a range.
type scanFunc func(clerk.Range) iter.Seq2[clerk.Object, error]

func scanNothing(clerk.Range) iter.Seq2[clerk.Object, error] {
	return func(func(clerk.Object, error) bool) {}
}

// survey describes a structure and its records.
type survey struct {
	keys, bytes int  // of the records and of the stored keys that were read
	hasOther    bool // a stored key must agree with the records, and is not one of them
	exists      bool // it has a stored key
	differs     bool // a record changes more than a revision
	// schema is the stored schema of a table, and revisionMax the highest stored revision in a tree.
	schema      []byte
	revisionMax uint64
	// unchanged has the first keys whose record differs at most in its revision.
	unchanged map[string]bool
}

// written returns the value to write for a record, or false if the stored one stays. It lowers no version, and gives
// the nodes of an existing tree new revisions. now is a timestamp after the survey.
func (s survey) written(record clerk.Object, now txn.Timestamp) ([]byte, bool) {
	switch {
	case !s.exists:
		return record.Value, true
	case linked.Revision(record.OID, record.Value) == 0:
		return linked.RaiseSchema(record.OID, record.Value, s.schema), true
	case !s.differs || s.unchanged[record.OID]:
		return nil, false
	default:
		return linked.Revise(record.OID, record.Value, max(uint64(now), s.revisionMax)), true // rule: NewRevision
	}
}

// checker is a check in progress.
type checker struct {
	survey
	format format
	prefix string
	now    uint64 // in milliseconds
	next   func() (clerk.Object, bool)
	record clerk.Object // the next one; its OID is empty after the last
}

// check returns ErrInconsistent unless a structure is consistent after the records are written.
func check(ctx context.Context, of linked.Structure, records iter.Seq[clerk.Object], scan scanFunc) (survey, error) {
	claims := sorter.New(sortBytesMax)
	defer claims.Close()
	next, stop := iter.Pull(records)
	defer stop()
	c := &checker{format: treeFormat{claims}, prefix: of.Range().From, now: uint64(time.Now().UnixMilli()), next: next}
	if of.Kind == linked.Table {
		c.format = &tableFormat{claims: claims, prefix: c.prefix}
	}
	c.unchanged = map[string]bool{}
	c.record, _ = next()
	for _, section := range sectionsOf(of) {
		if c.format.isIndependent() {
			scan = scanNothing
		}
		if err := c.merge(ctx, section, scan(section)); err != nil {
			return survey{}, err
		}
	}
	if err := c.format.finish(); err != nil {
		return survey{}, err
	}
	return c.survey, judgeAll(ctx, c.format, claims.Read())
}

// merge passes each key of a section to the format.
func (c *checker) merge(ctx context.Context, section clerk.Range, stored iter.Seq2[clerk.Object, error]) error {
	addRecords := func(within clerk.Range) (err error) {
		for err == nil && within.Contains(c.record.OID) && ctx.Err() == nil {
			err = c.add(c.record.OID, clerk.Value{})
		}
		if err != nil {
			return err
		}
		return ctxerr.Cause(ctx)
	}
	for object, err := range stored {
		if err == nil {
			err = addRecords(clerk.Range{From: section.From, To: object.OID})
		}
		if err != nil {
			return err
		}
		c.count(object)
		if !linked.Is(object.OID) {
			continue
		}
		if err := c.add(object.OID, clerk.Value{Present: true, Bytes: object.Value}); err != nil {
			return err
		}
	}
	return addRecords(section)
}

func (c *checker) count(object clerk.Object) {
	c.keys++
	c.bytes += len(object.OID) + len(object.Value)
}

// add passes a key to the format, with its record if that is the next one.
func (c *checker) add(name string, stored clerk.Value) error {
	key := state{name: name[len(c.prefix):], before: stored, after: stored, written: c.record.OID == name}
	if key.written {
		key.after = clerk.Value{}
		if c.record.Expires == 0 || c.record.Expires.Millis() > c.now {
			key.after = clerk.Value{Present: true, Bytes: c.record.Value}
			key.expires = c.record.Expires != 0
		}
		c.count(c.record)
		c.record, _ = c.next()
	}
	c.keepNumbers(name, &key)
	if stored.Present && (!key.written || key.changes()) && !isSchemaKey(key.name) {
		c.hasOther = true
	}
	return c.format.add(key)
}

// keepNumbers notes the stored numbers that the import must not lower, and makes a key's state reflect that.
func (c *checker) keepNumbers(name string, key *state) {
	if key.before.Present {
		c.exists = true
		c.revisionMax = max(c.revisionMax, linked.Revision(name, key.before.Bytes))
		if isSchemaKey(key.name) {
			c.schema = key.before.Bytes
		}
	}
	if key.written && key.before.Present && key.after.Present {
		key.after.Bytes = linked.RaiseSchema(name, key.after.Bytes, c.schema)
		isRecord := linked.Revision(name, key.after.Bytes) != 0
		if isRecord && bytes.Equal(linked.Content(name, key.before.Bytes), linked.Content(name, key.after.Bytes)) {
			key.after = key.before
			if len(c.unchanged) < txn.KeysMax {
				c.unchanged[name] = true
			}
		}
	}
	c.differs = c.differs || key.changes()
}

func judgeAll(ctx context.Context, f format, reader *sorter.Reader) error {
	for first, ok := reader.Peek(); ok && ctx.Err() == nil; first, ok = reader.Peek() {
		err := f.judge(first.Key, func(yield func([]byte) bool) {
			for claim, ok := reader.Peek(); ok && claim.Key == first.Key; claim, ok = reader.Peek() {
				reader.Skip()
				if !yield(claim.Value) {
					return
				}
			}
		})
		if err != nil && reader.Err() == nil {
			return err
		}
	}
	if err := reader.Err(); err != nil {
		return err
	}
	return ctxerr.Cause(ctx)
}

func inconsistent(format string, arguments ...any) error {
	return fmt.Errorf("%w: %s", ErrInconsistent, fmt.Sprintf(format, arguments...))
}
