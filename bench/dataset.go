package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/measure/benchcli"
)

// refusedError is an ErrOptions that the command line reports as a refusal.
type refusedError struct{}

func (refusedError) Error() string   { return benchcli.ErrRefused.Error() }
func (refusedError) Unwrap() []error { return []error{benchcli.ErrRefused, ErrOptions} }

// Load writes the initial data below Options.Prefix, for any number of runs of RunClient. The prefix must be unused.
// The data remains until Unload, also after an error.
func Load(ctx context.Context, target Target, options Options) error {
	options = options.WithDefaults()
	if err := options.validateShared(); err != nil {
		return err
	}
	d, err := openDataset(ctx, target, options.Prefix)
	if err != nil {
		return err
	}
	defer d.close()
	workload, err := newRunWorkload(options, []*clerk.Clerk{d.clerk})
	if err != nil {
		return err
	}
	existing, err := firstPage(ctx, d.clerk, clerk.Prefix(d.prefix+"/"))
	if err != nil {
		return err
	}
	err = d.update(ctx, func(_ *clerk.Txn, m *manifest) error {
		if m.exists() || len(existing) > 0 {
			return fmt.Errorf("%w: %s is in use; unload it, or choose another name", refusedError{}, d.prefix)
		}
		m.Format, m.Data = manifestFormat, options.ofData()
		return nil
	})
	if err != nil {
		return err
	}
	l := loader{clerk: d.clerk, prefix: d.prefix + "/", flushed: func() {}}
	if err := l.load(ctx, workload.Load); err != nil {
		return err
	}
	return d.markLoaded(ctx)
}

// markLoaded completes a Load. If an Unload has interfered, it leaves a manifest so that another can delete the rest.
func (d dataset) markLoaded(ctx context.Context) error {
	intact := false
	err := d.update(ctx, func(_ *clerk.Txn, m *manifest) error {
		intact = m.exists() && !m.Unloading
		m.Format, m.Loaded = manifestFormat, intact
		return nil
	})
	if err == nil && !intact {
		return fmt.Errorf("%w: %s was unloaded during the load; unload it again", refusedError{}, d.prefix)
	}
	return err
}

// Unload deletes the data of Load. It deletes nothing if Load has not used the prefix, or while clients are running.
// After an error it can be called again.
func Unload(ctx context.Context, target Target, prefix string) error {
	d, err := openDataset(ctx, target, prefix)
	if err != nil {
		return err
	}
	defer d.close()
	err = d.update(ctx, func(_ *clerk.Txn, m *manifest) error {
		switch {
		case !m.exists():
			return fmt.Errorf("%w: %s is not loaded", refusedError{}, prefix)
		case m.isInUse():
			return fmt.Errorf("%w: clients are using %s, or were killed less than %v ago",
				refusedError{}, prefix, presenceTTL)
		}
		m.Loaded, m.Unloading = false, true
		return nil
	})
	if err != nil {
		return err
	}
	remove := func(keys ...string) error {
		ctx, cancel := context.WithTimeout(ctx, operationTimeout)
		defer cancel()
		return deleteKeys(ctx, d.clerk, keys)
	}
	err = scanPages(ctx, d.clerk, prefix, func(page []clerk.Object) error { return remove(keysOf(page)...) })
	if err != nil {
		return err
	}
	return remove(d.manifestKey())
}

// validateShared is Validate for data that several processes use.
func (o Options) validateShared() error {
	switch {
	case o.Prefix == "":
		return fmt.Errorf("%w: the data's key prefix is required", ErrOptions)
	case o.Kind == Append || o.Kind == Queue || o.YCSB != nil && o.YCSB.Insert > 0:
		return fmt.Errorf("%w: %s, %s and YCSB's inserts work only within one process", ErrOptions, Append, Queue)
	case len(o.Faults) > 0:
		return fmt.Errorf("%w: faults need a cluster that is started for the run", ErrOptions)
	}
	return o.Validate()
}

// ofData returns the options that determine the loaded data.
func (o Options) ofData() Options {
	return Options{
		Kind: o.Kind, Warehouses: o.Warehouses, Keys: o.Keys, ValueBytes: o.ValueBytes, HashTags: o.HashTags,
		Bounded: o.Bounded,
	}
}

// difference describes the first option that differs from the other's, or returns "".
func (o Options) difference(other Options) string {
	var fields [2]map[string]any
	for i, options := range []Options{o, other} {
		text, _ := json.Marshal(options) // valid options have no NaN
		_ = json.Unmarshal(text, &fields[i])
		fields[i]["duration"], fields[i]["warm_up"] = options.Duration, options.WarmUp // not as nanoseconds
	}
	names := slices.Concat(slices.Sorted(maps.Keys(fields[0])), slices.Sorted(maps.Keys(fields[1])))
	for _, name := range slices.Insert(names, 0, "kind") { // the kind determines the other defaults
		if !reflect.DeepEqual(fields[0][name], fields[1][name]) {
			return fmt.Sprintf("%s %v, not %v", name, orDefault(fields[0][name]), orDefault(fields[1][name]))
		}
	}
	return ""
}

func orDefault(value any) any {
	if value == nil {
		return "unset"
	}
	return value
}

const manifestFormat = 1

// manifest describes loaded data and its latest run. It is stored in the cluster, outside the data's key range.
type manifest struct {
	Format    int     `json:"format"`
	Data      Options `json:"data"`
	Loaded    bool    `json:"loaded"`
	Unloading bool    `json:"unloading"`

	Run     string  `json:"run"` // a random id
	Options Options `json:"options"`
	Phases  []phase `json:"phases"` // of the clients that have joined

	present []bool // whether each of them has a presence key
}

func (m *manifest) exists() bool  { return m.Format != 0 }
func (m *manifest) isInUse() bool { return slices.Contains(m.present, true) }

// dataset accesses loaded data and its manifest with a clerk that is not recorded.
type dataset struct {
	clerk  *clerk.Clerk
	prefix string
}

func openDataset(ctx context.Context, target Target, prefix string) (dataset, error) {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout)
	defer cancel()
	c, err := target.Dial(ctx, clerk.Hooks{})
	return dataset{c, prefix}, err
}

func (d dataset) close() { _ = d.clerk.Close() }

func (d dataset) manifestKey() string { return d.prefix + "#manifest" }

func (d dataset) presenceKey(run string, client int) string {
	return fmt.Sprintf("%s#%s/%d", d.prefix, run, client)
}

// multiGetter is a *clerk.Txn or a *clerk.Snapshot.
type multiGetter interface {
	GetMulti(ctx context.Context, keys ...string) ([]clerk.Value, error)
}

// read returns the manifest, which is zero if it does not exist.
func (d dataset) read(ctx context.Context, from multiGetter) (m manifest, _ error) {
	values, err := from.GetMulti(ctx, d.manifestKey())
	if err != nil || !values[0].Present {
		return m, err
	}
	if json.Unmarshal(values[0].Bytes, &m) != nil || m.Format != manifestFormat {
		return m, fmt.Errorf("%w: %s is not a manifest of format %d", ErrOptions, d.manifestKey(), manifestFormat)
	}
	keys := make([]string, len(m.Phases))
	for i := range keys {
		keys[i] = d.presenceKey(m.Run, i+1)
	}
	values, err = from.GetMulti(ctx, keys...)
	for _, value := range values {
		m.present = append(m.present, value.Present)
	}
	return m, err
}

// view passes the current manifest to a function.
func (d dataset) view(ctx context.Context, inspect func(*manifest) error) error {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout)
	defer cancel()
	return d.clerk.View(ctx, func(s *clerk.Snapshot) error {
		m, err := d.read(ctx, s)
		if err != nil {
			return err
		}
		return inspect(&m)
	})
}

// update changes the manifest in a transaction.
func (d dataset) update(ctx context.Context, change func(*clerk.Txn, *manifest) error) error {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout)
	defer cancel()
	return d.clerk.Update(ctx, func(tx *clerk.Txn) error {
		m, err := d.read(ctx, tx)
		if err != nil {
			return err
		}
		if err := change(tx, &m); err != nil {
			return err
		}
		text, err := json.Marshal(m)
		return errors.Join(err, tx.Put(d.manifestKey(), text))
	})
}
