package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/dgraph-io/badger/v4"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/viewline/viewline/bench/internal/alternate"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/sys/proc"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/recipes/queue"
	"github.com/viewline/viewline/table"
	"github.com/viewline/viewline/tree"
)

// fixture names the data with which a row starts. The row's size is their amount, unless there are none.
type fixture string

const (
	empty, keys, people, items    fixture = "empty", "keys", "people", "items"
	wideTree, mixedTree, deepTree fixture = "wide", "mixed", "deep"
	input, newPeople              fixture = "input", "new" // only in the file in.csv
	// These are embedded stores. The last two have 32 MiB of memory.
	stored, fresh, spilled, small fixture = "stored", "fresh", "spilled", "small"
)

func (f fixture) isEmbedded() bool { return f == stored || f == fresh || f == spilled || f == small }

// preparation is not timed. It returns the operation that is.
type preparation func(*worker) func()

const (
	once            = 0 // the callers of an operation that is too long for turns
	million, copyIn = 1_000_000, `-c '\copy t from in.csv csv header'`
)

type row struct {
	name    string
	size    int
	fixture fixture
	callers int
	ours    preparation
	peer    peer
}

// peer is another system, or a floor: simpler work for viewline or the machine.
type peer struct {
	name    string
	prepare preparation // nil means the row's own
}

func (r row) preparationOf(side string) preparation {
	if side == r.peer.name && r.peer.prepare != nil {
		return r.peer.prepare
	}
	return r.ours
}

func rowNamed(name string) row {
	rows := allRows()
	return rows[slices.IndexFunc(rows, func(r row) bool { return r.name == name })]
}

func (r row) String() string { return r.name }

func allRows() []row { return slices.Concat(commandRows(), libraryRows()) }

func psql(flags string, before ...string) peer {
	return peer{postgres, command("psql -qX -v ON_ERROR_STOP=1 $URL "+flags, before...)}
}

// sql is a statement of PostgreSQL. Its parameter, if it has one, is a drawn number below the size.
func sql(statement string) peer {
	return peer{postgres, ready(func(w *worker) {
		must(w.pool.Exec(w.ctx, statement, []any{w.pick(w.Size)}[:strings.Count(statement, "$1")]...))
	})}
}

func commandRows() []row {
	const (
		all, json   = "select * from t order by key", "select row_to_json(t) from t order by key"
		dump, shell = "pg_dump -Fc -Z0 -f out $URL", "viewline shell out"
		full, mark  = "viewline backup out --rate 0", `viewline put a b -o json | grep -oE '[0-9]{18,}' >out.at`
		revert      = "viewline revert user/ --at $(cat out.at) --apply --save out"
		jsonl       = `sed -E '1d; s/(.*),(.*)/{"key":"\1","value":"\2"}/' in.csv >out.jsonl`
		upsert      = `insert into t values ('\1', '\2') on conflict (key) do update set value = excluded.value;`
		lookUp      = `select * from t where key = '\1';`
	)
	export := func(query string) peer { return psql(`-c '\copy (` + query + `) to out csv' -c '\! sync out'`) }
	scan := func(flags string) preparation { return command("viewline scan user/ --timeout 0 " + flags) }
	lines := func(line string) string { return `sed -E "1d; s/(.*),(.*)/` + line + `/" in.csv >out` }
	pgDump, load := peer{postgres, command(dump)}, peer{"import", command("viewline import in.csv")}
	get, unload := peer{"get", command("viewline get $KEY")}, peer{"export", command("viewline export out.jsonl")}
	idle, checksum := peer{"sleep", busy(command("sleep 1"))}, peer{"sha256sum", command("sha256sum in.csv")}
	pgRestore := peer{postgres, command("pg_restore -d $URL out", dump, "psql $URL -c 'drop table t'")}
	return []row{
		{"import-csv", million, input, once, load.prepare, psql(copyIn)},
		{"import-jsonl", million, input, once, command("viewline import out.jsonl", jsonl), psql(copyIn)},
		{"export-csv", million, keys, once, command("viewline export out.csv"), export(all)},
		{"export-jsonl", million, keys, once, unload.prepare, export(json)},
		{"scan-table", million, keys, once, scan(""), psql("-c '" + all + "'")},
		{"scan-json", million, keys, once, scan("-o json"), psql("-Atc '" + json + "'")},
		{"scan-count", million, keys, once, scan("--count"), psql("-c 'select count(*) from t'")},
		{"command-get", million, keys, 1, get.prepare, psql(`-c "select * from t where key = '$KEY'"`)},
		{"backup", 100_000, keys, once, command("viewline backup out"), pgDump},
		{"backup-busy", 100_000, keys, once, busy(command("viewline backup out")), idle},
		{"backup-unlimited", million, keys, once, command(full), pgDump},
		{"backup-increment", million, keys, once, command(full+" --incremental", full, "viewline put $KEY b"), get},
		{"backup-verify", million, keys, once, command("viewline backup verify out", full), checksum},
		{"restore", million, keys, once, command("viewline restore out --into out.store", full), pgRestore},
		{"revert-key", million, keys, once, command(revert, mark, "viewline put $KEY b"), unload},
		{"revert-delete", million, keys, once, command(revert, mark, "viewline delete --prefix user/"), load},
		{"delete-prefix", million, keys, once, command("viewline delete --prefix user/"), psql("-c 'delete from t'")},
		{"restart", million, keys, once, restart, peer{postgres, nil}},
		{"move", million, keys, once, move, load},
		{"move-busy", 100_000, keys, once, busy(move), idle},
		{"shell-puts", 10_000, keys, once, command(shell, lines(`put \1 \2`)), psql("-f out", lines(upsert))},
		{"shell-gets", 10_000, keys, once, command(shell, lines(`get \1`)), psql("-f out", lines(lookUp))},
	}
}

func libraryRows() []row {
	const large, subtree = 1000 << 10, "with recursive s as (select * from t where parent = -1 " +
		"union all select t.* from t join s on t.parent = s.id) "
	get := ready(func(w *worker) { w.get(w.pick(w.Size)) })
	put := ready(func(w *worker) { w.put(w.pick(w.Size), w.value(0)) })
	putLarge := ready(func(w *worker) { w.put(w.pick(w.Size), w.text[:w.Size]) })
	open := func(w *worker) func() { return func() { get(w)() } }
	httpGet := ready(func(w *worker) { must(w.send("GET", "/v1/keys/"+w.key(w.pick(w.Size)), nil)) })
	httpPut := ready(func(w *worker) { must(w.send("PUT", "/v1/keys/"+w.key(w.pick(w.Size)), w.value(0))) })
	badger, byCity := peer{badgerDB, nil}, sql("select * from t where city = $1 % 100 order by id limit 100")
	walk, remove := sql(subtree+"select * from s"), sql(subtree+"delete from t where id in (select id from s)")
	return []row{
		{"embedded-open", million, stored, once, open, badger},
		{"embedded-load", million, fresh, once, putAll(batchKeys, false), badger},
		{"embedded-get", million, stored, 1, get, badger},
		{"embedded-get64", million, stored, 64, get, badger},
		{"embedded-view", million, stored, 1, ready(view), badger},
		{"embedded-scan", million, stored, once, ready(scan), badger},
		{"embedded-put", million, stored, 1, put, badger},
		{"embedded-put64", million, stored, 64, put, badger},
		{"embedded-txn-puts", 50_000, stored, once, putAll(sizeMax, false), badger},
		{"embedded-txn-gets", 50_000, stored, once, putAll(sizeMax, true), badger},
		{"embedded-put-large", large, fresh, 1, putLarge, badger},
		{"embedded-get-large", large, fresh, 1, getLarge, badger},
		{"spilled-load", million, small, once, putAll(batchKeys, false), badger},
		{"spilled-get", million, spilled, 1, get, badger},
		{"spilled-scan", million, spilled, once, ready(scan), badger},
		{"http-get", 100_000, keys, 1, httpGet, peer{"Go", get}},
		{"http-put", 100_000, keys, 1, httpPut, peer{"Go", put}},
		{"http-txn", 1000, keys, 1, ready(httpTxn), peer{"Go", putAll(sizeMax, false)}},
		{"http-scan", 10_000, keys, 1, ready(httpScan), peer{"Go", ready(scan)}},
		{"python-get", 100_000, keys, 1, python, peer{"HTTP", httpGet}},
		{"python-txn", 10_000, keys, 1, python, peer{"HTTP", ready(httpTxn)}},
		{"python-scan", 100_000, keys, 1, python, peer{"Go", ready(scan)}},
		{"python-get-large", large, empty, 1, python, peer{"Go", getLarge}},
		{"table-insert", 100_000, newPeople, once, ready(insertPeople), psql(copyIn)},
		{"table-get", 100_000, people, 1, readPeople(false), sql("select * from t where id = $1")},
		{"table-query", 100_000, people, 1, readPeople(true), byCity},
		{"table-index", 100_000, people, once, ready(buildIndex), sql("create index concurrently on t (age, id)")},
		{"tree-list", 100_000, wideTree, once, onTops("List"), sql("select * from t where parent = 0 order by name")},
		{"tree-stat", 100_000, wideTree, once, onTops("Stat"), sql("select count(*) from t where parent = 0")},
		{"tree-walk", 100_000, wideTree, once, onTops("Walk"), walk},
		{"tree-walk-mixed", 100_000, mixedTree, once, onTops("Walk"), walk},
		{"tree-walk-deep", 10_000, deepTree, once, onTops("Walk"), walk},
		{"tree-remove", 100_000, wideTree, once, onTops("RemoveAll"), remove},
		{"tree-remove-mixed", 100_000, mixedTree, once, onTops("RemoveAll"), remove},
		{"tree-remove-deep", 10_000, deepTree, once, onTops("RemoveAll"), remove},
		{"queue-take", 10_000, items, once, ready(takeItems), peer{postgres, nil}},
		{"watch-event", 1000, empty, 1, watch(false), peer{etcd, nil}},
		{"watch-fanout", 1000, empty, 1, watch(true), peer{etcd, nil}},
	}
}

const (
	prefix, sizeMax               = "user/", 100_000_000
	valueMin, valueMax, textBytes = 80, 120, 2 << 20
	batchKeys, workers            = 1000, 16
)

// data draws keys, values and shapes. Each depends only on the seed and its number, so both sides get the same.
type data struct {
	seed  uint64
	text  []byte // the values are parts of it
	picks atomic.Int64
}

func newData(seed uint64, round int) *data {
	const alphabet = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
	d := &data{seed: seed, text: make([]byte, textBytes)}
	for i := range d.text {
		d.text[i] = alphabet[d.draw(i, len(alphabet))]
	}
	d.picks.Store(int64(round) << 32)
	return d
}

func (d *data) draw(i, limit int) int {
	return int(rand.NewPCG(d.seed, uint64(i)).Uint64() % uint64(limit))
}

// pick draws a new number at each call.
func (d *data) pick(limit int) int { return d.draw(int(d.picks.Add(1)), limit) }

// key returns a key of 16 bytes. Keys ascend with their numbers.
func (d *data) key(i int) string {
	return prefix + strconv.FormatInt(int64(1<<40+i<<12+d.draw(i, 1<<12)), 16)
}

func (d *data) value(i int) []byte {
	return d.text[d.draw(i, textBytes-valueMax):][:valueMin+d.draw(i, valueMax-valueMin+1)]
}

type person struct {
	ID, City, Age int
	Mail, Note    string
}

func (d *data) person(i int) person {
	return person{i, d.draw(i, 100), d.draw(-i, 100), d.key(i) + "@example.org", string(d.value(i)[40:])}
}

// node is a node of a tree. A top node has the parent -1 and the depth 0.
type node struct {
	parent, depth int
	path          string
}

// nodes returns a wide tree, which is one directory; a mixed one, in which an eighth of the nodes may have children; or
// deep ones, which are chains. A parent precedes its children.
func (d *data) nodes(shape fixture, size int) (nodes []node) {
	for i := range size {
		n := node{parent: -1, path: "/" + d.key(i)[len(prefix):]}
		switch {
		case i == 0:
		case shape == wideTree:
			n.parent = 0
		case shape == mixedTree:
			n.parent = d.draw(i, (i+7)/8)
		case nodes[i-1].depth < tree.DepthMax/2+d.draw(i, tree.DepthMax/2):
			n.parent = i - 1
		}
		if n.parent >= 0 {
			n.depth, n.path = nodes[n.parent].depth+1, nodes[n.parent].path+n.path
		}
		nodes = append(nodes, n)
	}
	return nodes
}

// count exhausts a sequence.
func count[T any](sequence iter.Seq2[T, error]) (n int) {
	for _, err := range sequence {
		check(err)
		n++
	}
	return n
}

func expect(want, got int) {
	if got != want {
		check(fmt.Errorf("found %d items instead of %d", got, want))
	}
}

// spread calls do for the numbers below n, in several goroutines.
func spread(n int, do func(i int)) {
	var group sync.WaitGroup
	for first := range workers {
		group.Go(func() {
			for i := first; i < n; i += workers {
				do(i)
			}
		})
	}
	group.Wait()
}

// load writes the row's fixture. Its records also go to in.csv, from which PostgreSQL copies them into the table t.
func (w *worker) load() {
	f, schema, file := w.row.fixture, "(key text primary key, value text)", []byte("key,value\n")
	record, fill := func(i int) string { return w.key(i) + "," + string(w.value(i)) }, putAll(batchKeys, false)
	switch f {
	case empty, fresh, small:
		return
	case people, newPeople:
		schema = "(id int primary key, city int, age int, mail text unique, note text); create index on t (city, id)"
		record = func(i int) string { return strings.ReplaceAll(strings.Trim(fmt.Sprint(w.person(i)), "{}"), " ", ",") }
		fill = ready(insertPeople)
	case wideTree, mixedTree, deepTree:
		nodes := w.nodes(f, w.Size)
		schema = "(id int unique, parent int, name text, value text, primary key (parent, name))"
		record = func(i int) string { return fmt.Sprintf("%d,%d,%s,%s", i, nodes[i].parent, w.key(i), w.value(i)) }
		fill = ready(createNodes)
	case items:
		fill = ready(func(w *worker) { spread(w.Size, func(i int) { check(w.queue().Add(w.ctx, w.value(i))) }) })
	default:
	}
	for i := range w.Size {
		file = append(file, record(i)+"\n"...)
	}
	check(os.WriteFile("in.csv", file, 0o600))
	if w.Side == postgres {
		must(w.pool.Exec(w.ctx, "create table t "+schema))
		fill = psql(copyIn + " -c 'vacuum analyze'").prepare
	}
	if f != input && f != newPeople {
		fill(w)()
	}
}

// command is a shell command. Those before it are not timed.
func command(timed string, before ...string) preparation {
	return func(w *worker) func() {
		w.run(before...)
		return func() { w.run(timed) }
	}
}

// ready is an operation of a client that has already connected.
func ready(do func(*worker)) preparation {
	return func(w *worker) func() {
		w.connect()
		return func() { do(w) }
	}
}

// busy runs an operation beside transactions on two keys, and notes their latency.
func busy(prepare preparation) preparation {
	return func(w *worker) func() {
		do, turn := prepare(w), alternate.Request{LeadIn: workers, Timed: 25 * workers}
		update := ready(func(w *worker) {
			keys := []string{w.key(w.pick(w.Size)), w.key(w.pick(w.Size))}
			check(benchload.Update(w.ctx, w.clerk, keys, keys, func() []byte { return w.value(w.pick(w.Size)) }))
		})(w)
		var load alternate.Totals
		var loading sync.WaitGroup
		var hasEnded atomic.Bool
		return func() {
			loading.Go(func() {
				for !hasEnded.Load() || load.Latencies == nil {
					load.Latencies = append(load.Latencies, w.turn(update, workers, turn).Latencies...)
				}
			})
			do()
			hasEnded.Store(true)
			loading.Wait()
			slices.Sort(load.Latencies)
			w.figures[p99Figure] = load.Percentile(99).Seconds() * 1000
		}
	}
}

func restart(w *worker) func() {
	w.stop(syscall.SIGINT)
	return w.start
}

// move moves half of the keys to a new shard. A single node first gets a second one for that.
func move(w *worker) func() {
	if w.Setup == single {
		w.serve(nil, "exec viewline start --dir out --listen %s --join %s", w.Addresses[1], w.Addresses[0])
		w.await(func() error { return w.attempt("viewline nodes | grep " + w.Addresses[1]) })
	}
	return command("viewline shard add", "viewline plan --wait --strict=false")(w)
}

// access reads and writes keys in a transaction of viewline or Badger. A missing key is an error.
type access struct {
	get func(ctx context.Context, key string) ([]byte, error)
	put func(key string, value []byte) error
}

func (w *worker) transact(writes bool, do func(access) error) {
	switch {
	case w.Side == badgerDB:
		tx := w.badger.NewTransaction(writes)
		defer tx.Discard()
		get := func(_ context.Context, key string) ([]byte, error) { return must(tx.Get([]byte(key))).ValueCopy(nil) }
		check(do(access{get, func(key string, value []byte) error { return tx.Set([]byte(key), value) }}))
		check(tx.Commit())
	case writes:
		check(w.clerk.Update(w.ctx, func(tx *clerk.Txn) error { return do(access{tx.Get, tx.Put}) }))
	default:
		check(w.clerk.View(w.ctx, func(s *clerk.Snapshot) error { return do(access{get: s.Get}) }))
	}
}

func (w *worker) get(i int) {
	if w.Side == badgerDB {
		w.transact(false, func(tx access) error { return errorOf(tx.get(w.ctx, w.key(i))) })
	} else {
		must(w.clerk.Get(w.ctx, w.key(i)))
	}
}

func (w *worker) put(i int, value []byte) {
	if w.Side == badgerDB {
		w.transact(true, func(tx access) error { return tx.put(w.key(i), value) })
	} else {
		check(w.clerk.Put(w.ctx, w.key(i), value))
	}
}

// putAll writes all keys, in transactions of this length.
func putAll(length int, readsFirst bool) preparation {
	return ready(func(w *worker) {
		for from := 0; from < w.Size; from += length {
			w.transact(true, func(tx access) (err error) {
				for i := from; i < min(from+length, w.Size) && err == nil; i++ {
					if readsFirst {
						_, err = tx.get(w.ctx, w.key(i))
					}
					err = errors.Join(err, tx.put(w.key(i), w.value(i)))
				}
				return err
			})
		}
	})
}

func view(w *worker) {
	w.transact(false, func(tx access) error {
		for range 10 {
			must(tx.get(w.ctx, w.key(w.pick(w.Size))))
		}
		return nil
	})
}

func scan(w *worker) {
	if w.Side != badgerDB {
		expect(w.Size, count(must(w.clerk.Snapshot(w.ctx)).Scan(w.ctx, clerk.Prefix(prefix), clerk.ScanOptions{})))
		return
	}
	items := w.badger.NewTransaction(false).NewIterator(badger.IteratorOptions{})
	for items.Rewind(); items.Valid(); items.Next() {
		must(items.Item().ValueCopy(nil))
	}
}

func getLarge(w *worker) func() {
	w.connect()
	w.put(0, w.text[:w.Size])
	return func() { w.get(0) }
}

type object = map[string]any

// send calls the gateway, and returns the body of its response.
func (w *worker) send(method, path string, body []byte) ([]byte, error) {
	url := "http://" + w.Addresses[nodesMax] + path
	request := must(http.NewRequestWithContext(w.ctx, method, url, bytes.NewReader(body)))
	if w.Setup == secure {
		request.Header.Set("Authorization", "Bearer "+w.Password)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	body, err = io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", path, response.Status, body)
	}
	return body, errors.Join(err, response.Body.Close())
}

func (w *worker) post(path string, body object) []byte {
	return must(w.send("POST", path, must(json.Marshal(body))))
}

func httpScan(w *worker) {
	body := w.post("/v1/read", object{"ranges": []object{{"prefix": prefix, "limit": w.Size}}})
	expect(w.Size, bytes.Count(body, []byte(`"key"`)))
}

func httpTxn(w *worker) {
	var keys, writes []any
	for i := range w.Size {
		keys = append(keys, w.key(i))
		writes = append(writes, object{"op": "put", "key": w.key(i), "value": string(w.value(i))})
	}
	var read struct{ Seen string }
	check(json.Unmarshal(w.post("/v1/read", object{"keys": keys}), &read))
	w.post("/v1/commit", object{"seen": []string{read.Seen}, "writes": writes})
}

// python lets bench-features.py run the row. That times one call for each line of input.
func python(w *worker) func() {
	script, gateway := filepath.Join(filepath.Dir(w.Program), "python/bench-features.py"), w.Addresses[nodesMax]
	command := exec.Command("python3", "-B", script, gateway, w.Row, fmt.Sprint(w.Size), fmt.Sprint(w.Seed))
	command.Stderr = os.Stderr
	process := must(proc.Start(command, proc.Options{Pipes: true}))
	w.probe = func(context.Context) (elapsed time.Duration, err error) {
		err = errors.Join(errorOf(fmt.Fprintln(process.Stdin)), errorOf(fmt.Fscan(process.Stdout, &elapsed)))
		return elapsed, err
	}
	return nil
}

// watch starts as many watches as the size, all of one key or each of its own. It times a put until its last event.
func watch(isFanOut bool) preparation {
	return func(w *worker) func() {
		w.connect()
		var events sync.WaitGroup // a watch's start counts as one
		put := func(i int) { w.put(i, w.value(i)) }
		follow := func(key string) {
			check(benchload.WatchOn(w.clerk)(w.ctx, clerk.Key(key), events.Done, func([]byte) { events.Done() }))
		}
		if w.Side == etcd {
			client := must(clientv3.New(clientv3.Config{Endpoints: w.Addresses[nodesMax:]}))
			put = func(i int) { must(client.Put(w.ctx, w.key(i), string(w.value(i)))) }
			follow = func(key string) {
				for response := range client.Watch(w.ctx, key, clientv3.WithCreatedNotify()) {
					check(response.Err())
					events.Done()
				}
			}
		}
		keys := map[bool]int{true: 1, false: w.Size}[isFanOut]
		events.Add(w.Size)
		for i := range w.Size {
			go follow(w.key(i % keys))
		}
		events.Wait()
		return func() {
			events.Add(w.Size / keys)
			put(w.pick(keys))
			events.Wait()
		}
	}
}

func (w *worker) people(more ...table.Index) *table.Table[person] {
	all := append(more, table.Index{Name: "city", Fields: []string{"City"}})
	all = append(all, table.Index{Name: "mail", Fields: []string{"Mail"}, Unique: true})
	return must(table.Open[person](w.ctx, w.clerk, table.Definition{Name: "t", Key: []string{"ID"}, Indexes: all}))
}

func insertPeople(w *worker) {
	t, rows := w.people(), []person(nil)
	for i := range w.Size {
		if rows = append(rows, w.person(i)); len(rows) == batchKeys || i == w.Size-1 {
			check(w.clerk.Update(w.ctx, func(tx *clerk.Txn) error { return t.InsertMulti(w.ctx, tx, rows...) }))
			rows = nil
		}
	}
}

// readPeople gets one row, with Lookup if the build has that, or queries an index for 100.
func readPeople(byCity bool) preparation {
	return func(w *worker) func() {
		w.connect()
		t := w.people()
		if quick, ok := any(t).(interface {
			Lookup(context.Context, ...any) (person, error)
		}); ok && !byCity {
			return func() { must(quick.Lookup(w.ctx, w.pick(w.Size))) }
		}
		read := func(s *clerk.Snapshot) error {
			if byCity {
				return errorOf(t.List(w.ctx, s, table.Query{Index: "city", Prefix: []any{w.pick(100)}, Limit: 100}))
			}
			return errorOf(t.Get(w.ctx, s, w.pick(w.Size)))
		}
		return func() { check(w.clerk.View(w.ctx, read)) }
	}
}

func buildIndex(w *worker) {
	check(w.people(table.Index{Name: "age", Fields: []string{"Age"}}).BuildIndex(w.ctx, "age"))
}

// level returns the nodes of the row's tree at one depth.
func level(nodes []node, depth int) []node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n node) bool { return n.depth != depth })
}

func createNodes(w *worker) {
	t, nodes := must(tree.New(w.clerk, "t")), w.nodes(w.row.fixture, w.Size)
	for depth := range tree.DepthMax {
		nodes := level(nodes, depth)
		spread(len(nodes), func(i int) { must(t.Create(w.ctx, nodes[i].path, w.value(i))) })
	}
}

// onTops calls a method of the tree for each top node in turn.
func onTops(method string) preparation {
	return func(w *worker) func() {
		w.connect()
		t, tops := must(tree.New(w.clerk, "t")), level(w.nodes(w.row.fixture, w.Size), 0)
		return func() {
			found := 0
			for _, top := range tops {
				switch method {
				case "List":
					found += 1 + count(t.List(w.ctx, top.path, tree.ListOptions{}))
				case "Stat":
					found += 1 + must(t.Stat(w.ctx, top.path)).Children
				case "Walk":
					found += count(t.Walk(w.ctx, top.path))
				default:
					check(t.RemoveAll(w.ctx, top.path))
					found = w.Size
				}
			}
			expect(w.Size, found)
		}
	}
}

func (w *worker) queue() *queue.Queue { return must(queue.New(w.clerk, prefix)) }

func takeItems(w *worker) {
	const take = "delete from t where key = (select key from t order by key limit 1 for update skip locked) returning *"
	if w.Side == postgres {
		spread(w.Size, func(int) { must(w.pool.Exec(w.ctx, take)) })
		return
	}
	q := w.queue()
	spread(w.Size, func(int) { check(q.Take(w.ctx, func(*clerk.Txn, []byte) error { return nil })) })
}
