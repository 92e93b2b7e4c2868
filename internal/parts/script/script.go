// Package script parses the language of `viewline txn`. Each line is one step, such as `get KEY` or `put KEY VALUE`.
// Words with special characters are written as Go string literals, and `#` starts a comment.
//
// `viewline shell` adds its own verbs with EachLine and Split. The package does no I/O of its own.
package script

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/base/text/textfile"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/txn"
)

// Limits of a script.
const (
	// StepsMax is the largest number of steps in a script.
	StepsMax = txn.TxnKeysMax
	// LineBytesMax is the maximum line length. It fits a quoted value of 1 MiB in which every byte is escaped.
	LineBytesMax = 5 << 20
	// stepBytesMax limits the keys and values of all steps, which include those that later steps replace.
	stepBytesMax = 4 * txn.TxnBytesMax
)

// ErrSyntax matches every SyntaxError.
var ErrSyntax = errors.New("script: syntax error")

// SyntaxError describes an invalid line.
type SyntaxError struct {
	Line int // from 1
	What string
}

// Error includes the line and the reason.
func (e *SyntaxError) Error() string {
	return fmt.Sprintf("%v: line %d: %s", ErrSyntax, e.Line, e.What)
}

// Is reports that every SyntaxError is an ErrSyntax.
func (e *SyntaxError) Is(target error) bool { return target == ErrSyntax }

// Verb is what a step does.
type Verb string

// The verbs.
const (
	Get    Verb = "get"
	Scan   Verb = "scan"
	Put    Verb = "put"
	Add    Verb = "add"
	Append Verb = "append"
	Delete Verb = "delete"
	PutFor Verb = "put-for"

	Expect        Verb = "expect"
	ExpectAbsent  Verb = "expect-absent"
	ExpectVersion Verb = "expect-version"
)

// IsCondition reports whether a verb makes the commit conditional.
func (v Verb) IsCondition() bool { return v == Expect || v == ExpectAbsent || v == ExpectVersion }

// arguments returns the number of required arguments of a verb, or 0 for an unknown verb.
func (v Verb) arguments() int {
	switch v {
	case Get, Scan, Delete, ExpectAbsent:
		return 1
	case Put, Add, Append, Expect, ExpectVersion:
		return 2
	case PutFor:
		return 3
	default:
		return 0
	}
}

// Step is one line of a script.
type Step struct {
	Line    int // from 1
	Verb    Verb
	OID     string        // the key, or the prefix of a scan
	Tuple   bool          // OID was written as a tuple
	Value   string        // for put, put-for, append and expect
	Number  int64         // for add
	Bounds  *txn.Bounds   // for add; nil if it has none
	TTL     time.Duration // for put-for
	Version txn.Timestamp // for expect-version
}

// Range returns the keys that a scan reads.
func (s Step) Range() txn.Range {
	if s.Tuple {
		return keytext.TuplePrefix(s.OID)
	}
	return txn.Prefix(s.OID)
}

// Script is the result of Parse. Warnings describe input that is valid but probably a mistake.
type Script struct {
	Steps    []Step
	Warnings []string
}

// Parse parses a whole script, in UTF-8, or in UTF-16 with a byte-order mark. It returns a *SyntaxError, the reader's
// error, or a *txn.LimitError as soon as the steps so far cannot commit.
func Parse(r io.Reader) (Script, error) { return parse(r, false) }

// ParseTextKeys is Parse for a script whose keys are in the text form of package keytext.
func ParseTextKeys(r io.Reader) (Script, error) { return parse(r, true) }

func parse(r io.Reader, textKeys bool) (Script, error) {
	p := parser{textKeys: textKeys}
	if err := EachLine(r, p.add); err != nil {
		return Script{}, cmp.Or(p.exceeded, err)
	}
	return p.Script, nil
}

// parser collects the steps of a script.
type parser struct {
	Script
	textKeys  bool
	size      Size
	stepBytes int
	exceeded  error // a limit, which is no syntax error
}

// EachLine calls visit for each line of a script, in the encodings of Parse. It returns an error of visit as a
// *SyntaxError.
func EachLine(r io.Reader, visit func(number int, text string) error) error {
	lines := textfile.NewScanner(r)
	lines.Buffer(nil, LineBytesMax)
	number := 0
	for lines.Scan() {
		number++
		if err := visit(number, lines.Text()); err != nil {
			return &SyntaxError{Line: number, What: err.Error()}
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return &SyntaxError{Line: number + 1, What: fmt.Sprintf("longer than %d bytes", LineBytesMax)}
	}
	return lines.Err()
}

func (p *parser) add(number int, text string) error {
	line, err := Split(text, p.textKeys)
	if err != nil || len(line.words) == 0 {
		return err
	}
	step, err := line.Step()
	if err != nil {
		return err
	}
	if len(p.Steps) == StepsMax {
		return fmt.Errorf("more than %d steps", StepsMax)
	}
	step.Line = number
	// Parts of the line would keep all of it in memory, including its comment.
	step.Verb = Verb(strings.Clone(string(step.Verb)))
	step.OID, step.Value = strings.Clone(step.OID), strings.Clone(step.Value)
	p.stepBytes += len(step.OID) + len(step.Value)
	err = cmp.Or(p.size.Add(step), wire.CheckLimit("bytes of a script's keys and values", p.stepBytes, stepBytesMax))
	if err != nil {
		p.exceeded = fmt.Errorf("line %d of the script: %w", number, err)
		return err
	}
	p.Steps = append(p.Steps, step)
	p.Warnings = append(p.Warnings, line.Warnings(number)...)
	return nil
}

func parseStep(words []word) (Step, error) {
	verb := Verb(strings.ToLower(words[0].text))
	want := verb.arguments()
	if want == 0 {
		const verbs = "get, scan, put, put-for, add, append, delete, expect, expect-absent or expect-version"
		return Step{}, fmt.Errorf("%.40q is not %s%s", words[0].text, verbs, encodingHint(words[0].text))
	}
	if verb == Add {
		return parseAdd(words)
	}
	if len(words)-1 != want {
		noun := "arguments"
		if want == 1 {
			noun = "argument"
		}
		return Step{}, fmt.Errorf("%s takes %d %s, not %d%s", verb, want, noun, len(words)-1, quotingHint(words))
	}
	step := Step{Verb: verb, OID: words[1].text, Tuple: words[1].tuple}
	var err error
	switch verb {
	case Put, Append, Expect:
		step.Value = words[2].text
	case PutFor:
		step.Value = words[2].text
		step.TTL, err = parseTTL(words[3].text)
	case ExpectVersion:
		step.Version, err = ParseVersion(words[2].text)
	default:
	}
	return step, err
}

func parseTTL(text string) (time.Duration, error) {
	ttl, err := time.ParseDuration(text)
	if err != nil || ttl <= 0 {
		return 0, fmt.Errorf("the TTL %.40q is not a positive duration, such as 500ms, 30s or 1h", text)
	}
	return ttl, nil
}

// ParseVersion parses the version that a condition requires. It refuses the highest number, which to the clerk means
// no condition.
func ParseVersion(text string) (txn.Timestamp, error) {
	version, err := strconv.ParseUint(text, 10, 64)
	if err != nil || version == math.MaxUint64 {
		return 0, fmt.Errorf("the version %.40q is neither that of an earlier read, nor 0 for an absent key", text)
	}
	return txn.Timestamp(version), nil
}

// NoBound is the word for a bound that is omitted.
const NoBound = "-"

func parseAdd(words []word) (step Step, err error) {
	if len(words) < 3 || len(words) > 5 {
		return Step{}, fmt.Errorf("add takes 2 to 4 arguments, not %d%s", len(words)-1, quotingHint(words))
	}
	step = Step{Verb: Add, OID: words[1].text, Tuple: words[1].tuple}
	if step.Number, err = parseInteger(words[2].text); err != nil {
		return Step{}, err
	}
	bounds := [2]string{NoBound, NoBound}
	for i, w := range words[3:] {
		bounds[i] = w.text
	}
	step.Bounds, err = ParseBounds(bounds[0], bounds[1])
	return step, err
}

// ParseBounds parses the inclusive bounds of an add. It returns nil if both are NoBound.
func ParseBounds(lower, upper string) (bounds *txn.Bounds, err error) {
	if lower == NoBound && upper == NoBound {
		return nil, nil
	}
	bounds = &txn.Bounds{Lower: math.MinInt64, Upper: math.MaxInt64}
	if lower != NoBound {
		if bounds.Lower, err = parseInteger(lower); err != nil {
			return nil, fmt.Errorf("the lower bound %w", err)
		}
	}
	if upper != NoBound {
		if bounds.Upper, err = parseInteger(upper); err != nil {
			return nil, fmt.Errorf("the upper bound %w", err)
		}
	}
	if bounds.Lower > bounds.Upper {
		return nil, fmt.Errorf("the lower bound %d is above the upper bound %d", bounds.Lower, bounds.Upper)
	}
	return bounds, nil
}

func parseInteger(text string) (int64, error) {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%.40q is not an integer from -2^63 to 2^63-1", text)
	}
	return n, nil
}

// encodingHint returns a hint if a word is invalid because the script is in UTF-16 without a byte-order mark.
func encodingHint(text string) string {
	if strings.ContainsRune(text, 0) {
		return ": save the script as UTF-8"
	}
	return ""
}
