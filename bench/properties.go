package bench

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/magiconair/properties"

	"github.com/viewline/viewline/txn"
)

// YCSBFile is a property file of YCSB: a workload, and how to run it. Numbers that the file does not set are 0.
type YCSBFile struct {
	Workload YCSB
	// Operations (operationcount), Callers (threadcount), Rate (target) and Duration (maxexecutiontime) are for Options.
	Operations int
	Callers    int
	Rate       float64
	Duration   time.Duration
	// Ignored names the properties that have no effect here, in the order of the file.
	Ignored []string
}

// YCSBOf returns a standard workload by its letter, from a to f.
func YCSBOf(letter string) (YCSB, error) {
	workload := YCSB{Records: 1000, Fields: 10, FieldBytes: 100, Distribution: Zipfian}
	switch strings.ToLower(letter) {
	case "a":
		workload.Read, workload.Update = 0.5, 0.5
	case "b":
		workload.Read, workload.Update = 0.95, 0.05
	case "c":
		workload.Read = 1
	case "d":
		workload.Read, workload.Insert, workload.Distribution = 0.95, 0.05, Latest
	case "e":
		workload.Scan, workload.Insert, workload.ScanMin, workload.ScanMax = 0.95, 0.05, 1, 100
	case "f":
		workload.Read, workload.ReadModifyWrite = 0.5, 0.5
	default:
		return YCSB{}, fmt.Errorf("%w: %q is not a standard YCSB workload (a to f)", ErrOptions, letter)
	}
	return workload, nil
}

// ParseYCSB returns the workload of ParseYCSBFile.
func ParseYCSB(r io.Reader) (YCSB, error) {
	file, err := ParseYCSBFile(r)
	return file.Workload, err
}

// ParseYCSBFile reads a property file of a core workload of YCSB. Like YCSB it ignores unknown properties, but it refuses one that
// looks like a misspelling. Its errors are ErrOptions and name the property.
func ParseYCSBFile(r io.Reader) (YCSBFile, error) {
	p := ycsbParser{hotRecords: 0.2, hotOperations: 0.8, recentRecords: 0.8571428571, recentPercent: 95}
	p.Workload = YCSB{
		Records: 1000, Fields: 10, FieldBytes: 100, FieldBytesMin: 1, Read: 0.95, Update: 0.05, Distribution: Uniform, ScanMin: 1, ScanMax: 1000,
	}
	setters, used := p.setters(), false
	err := eachProperty(r, func(key, value string) error {
		if set, known := setters[key]; known {
			used = true
			return set(value)
		}
		for known := range setters {
			if editDistance(known, strings.ToLower(key)) <= len(known)/5 {
				return fmt.Errorf("not a property of YCSB's core workload; did you mean %s?", known)
			}
		}
		if !alwaysHolds(key, value) && !slices.Contains(p.Ignored, key) {
			p.Ignored = append(p.Ignored, key)
		}
		return nil
	})
	if err == nil && !used {
		err = fmt.Errorf("%w: the file is empty, or has no property of a YCSB workload such as recordcount", ErrOptions)
	}
	if err != nil {
		return YCSBFile{}, err
	}
	p.finish()
	return p.YCSBFile, p.Workload.validate()
}

// alwaysHolds reports whether a property requests the behaviour that every run has.
func alwaysHolds(key, value string) bool {
	return slices.Contains([]string{"readallfields=true", "writeallfields=true", "insertstart=0"}, strings.ToLower(key+"="+value))
}

// ycsbParser has the properties whose meaning depends on others.
type ycsbParser struct {
	YCSBFile
	hotRecords, hotOperations    float64
	recentRecords, recentPercent float64
	order                        string
	seconds                      int
}

// setters returns the properties that have an effect.
func (p *ycsbParser) setters() map[string]func(value string) error {
	w := &p.Workload
	return map[string]func(string) error{
		"recordcount":               integer(&w.Records, 1, keysMax),
		"fieldcount":                integer(&w.Fields, 1, txn.ValueBytesMax),
		"fieldlength":               integer(&w.FieldBytes, 1, txn.ValueBytesMax),
		"minfieldlength":            integer(&w.FieldBytesMin, 0, txn.ValueBytesMax),
		"fieldlengthdistribution":   oneOf(&w.FieldLengths, "constant", Uniform, Zipfian),
		"readproportion":            fraction(&w.Read, 1),
		"updateproportion":          fraction(&w.Update, 1),
		"insertproportion":          fraction(&w.Insert, 1),
		"scanproportion":            fraction(&w.Scan, 1),
		"readmodifywriteproportion": fraction(&w.ReadModifyWrite, 1),
		"minscanlength":             integer(&w.ScanMin, 1, keysMax),
		"maxscanlength":             integer(&w.ScanMax, 1, keysMax),
		"scanlengthdistribution":    oneOf(&w.ScanLengths, Uniform, Zipfian),
		"requestdistribution":       oneOf(&w.Distribution, Uniform, Zipfian, Latest, Hotspot, Exponential, Sequential),
		"hotspotdatafraction":       fraction(&p.hotRecords, 1),
		"hotspotopnfraction":        fraction(&p.hotOperations, 1),
		"exponential.frac":          fraction(&p.recentRecords, 1),
		"exponential.percentile":    fraction(&p.recentPercent, 100),
		"insertorder":               oneOf(&p.order, "hashed", "ordered"),
		"operationcount":            integer(&p.Operations, 0, math.MaxInt),
		"threadcount":               integer(&p.Callers, 1, callersMax),
		"target":                    fraction(&p.Rate, rateMax),
		"maxexecutiontime":          integer(&p.seconds, 0, math.MaxInt32),
		"zipfianconstant": func(value string) error {
			w.Skew = new(float64)
			return fraction(w.Skew, thetaMax)(value)
		},
		"workload": func(value string) error {
			if !strings.HasSuffix(value, "CoreWorkload") {
				return fmt.Errorf("%q is not YCSB's core workload", value)
			}
			return nil
		},
	}
}

// finish sets the fields that depend on several properties. It clears those without an effect, so that equal workloads compare equal.
func (p *ycsbParser) finish() {
	w := &p.Workload
	p.Duration, w.Ordered = time.Duration(p.seconds)*time.Second, p.order == "ordered"
	switch w.Distribution {
	case Hotspot:
		w.HotRecords, w.HotOperations = p.hotRecords, p.hotOperations
	case Exponential:
		w.HotRecords, w.HotOperations = p.recentRecords, p.recentPercent/100
	default:
	}
	if !w.isZipfian() {
		w.Skew = nil
	}
	if w.Scan == 0 {
		w.ScanMin, w.ScanMax = 0, 0
	}
	if w.Scan == 0 || w.ScanLengths == Uniform {
		w.ScanLengths = ""
	}
	if w.FieldLengths != Uniform && w.FieldLengths != Zipfian {
		w.FieldLengths, w.FieldBytesMin = "", 0
	}
}

func (y *YCSB) validate() error {
	if sum := y.Read + y.Update + y.Insert + y.Scan + y.ReadModifyWrite; sum < 0.999 || sum > 1.001 {
		return fmt.Errorf("%w: the proportions of the operations add up to %g, not 1", ErrOptions, sum)
	}
	if y.Fields*y.FieldBytes > txn.ValueBytesMax {
		return fmt.Errorf("%w: a record of %d fields of %d bytes exceeds %d bytes", ErrOptions, y.Fields, y.FieldBytes, txn.ValueBytesMax)
	}
	if y.Skew != nil && !y.isZipfian() {
		return fmt.Errorf("%w: a skew requires the distribution %s or %s, not %s",
			ErrOptions, Zipfian, Latest, y.Distribution)
	}
	if y.Scan > 0 && (y.ScanMin < 1 || y.ScanMax < y.ScanMin) {
		return fmt.Errorf("%w: a scan returns %d to %d records", ErrOptions, y.ScanMin, y.ScanMax)
	}
	if y.FieldLengths != "" && (y.FieldBytesMin < 0 || y.FieldBytes < y.FieldBytesMin) {
		return fmt.Errorf("%w: a field has %d to %d bytes", ErrOptions, y.FieldBytesMin, y.FieldBytes)
	}
	if !(y.HotRecords >= 0 && y.HotRecords <= 1 && y.HotOperations >= 0 && y.HotOperations <= 1) {
		return fmt.Errorf("%w: the shares of hot records and operations are %g and %g, need 0 to 1", ErrOptions, y.HotRecords, y.HotOperations)
	}
	if y.Distribution == Exponential && (y.HotRecords == 0 || y.HotOperations == 0 || y.HotOperations == 1) {
		return fmt.Errorf("%w: exponential.frac must be above 0, and exponential.percentile above 0 and below 100", ErrOptions)
	}
	return nil
}

func integer(into *int, least, most int) func(string) error {
	return func(value string) (err error) {
		if *into, err = strconv.Atoi(value); err != nil || *into < least || *into > most {
			return fmt.Errorf("%q is not a number from %d to %d", value, least, most)
		}
		return nil
	}
}

func fraction(into *float64, most float64) func(string) error {
	return func(value string) (err error) {
		if *into, err = strconv.ParseFloat(value, 64); err != nil || !(*into >= 0 && *into <= most) {
			return fmt.Errorf("%q is not a number from 0 to %s", value, plain(most))
		}
		return nil
	}
}

func oneOf[Word ~string](into *Word, words ...Word) func(string) error {
	return func(value string) error {
		if *into = Word(strings.ToLower(value)); !slices.Contains(words, *into) {
			return fmt.Errorf("%q is not one of %v", value, words)
		}
		return nil
	}
}

// editDistance returns the Levenshtein distance of two strings, in bytes.
func editDistance(a, b string) int {
	row := make([]int, len(a)+1)
	for i := range row {
		row[i] = i
	}
	for j := range len(b) {
		diagonal := row[0]
		row[0]++
		for i := range len(a) {
			if a[i] != b[j] {
				diagonal++
			}
			diagonal, row[i+1] = row[i+1], min(diagonal, row[i]+1, row[i+1]+1)
		}
	}
	return row[len(a)]
}

// eachProperty reads a Java property file.
func eachProperty(r io.Reader, take func(key, value string) error) error {
	var text []byte
	isContinued := false
	err := eachLine(r, func(line string) error {
		// The library joins the lines of a value, but not those of a name.
		line = strings.TrimLeft(line, " \t\f")
		isComment := !isContinued && strings.IndexAny(line, "#!") == 0
		isContinued = !isComment && (len(line)-len(strings.TrimRight(line, `\`)))%2 == 1
		if isContinued {
			text = append(text, line[:len(line)-1]...)
		} else {
			text = fmt.Appendln(text, line)
		}
		return nil
	})
	if err != nil {
		return err
	}
	loader := properties.Loader{Encoding: properties.UTF8, DisableExpansion: true}
	file, err := loader.LoadBytes(text)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrOptions, err)
	}
	for _, key := range file.Keys() {
		if err := take(key, strings.TrimSpace(file.GetString(key, ""))); err != nil {
			return fmt.Errorf("%w: %s: %w", ErrOptions, key, err)
		}
	}
	return nil
}
