package features

import (
	"slices"

	"github.com/viewline/viewline/bench/peers/internal/side"
)

const (
	million = 1_000_000
	// once is the number of callers of an operation that is too long for turns.
	once = 0
	// psql begins a command that stops at the first error.
	psql = "psql -qX -v ON_ERROR_STOP=1 $URL "
)

// Row is a feature. After a change of a row, measure the manual's table of features again.
type Row struct {
	Name string
	// Size is the default amount of the fixture, or the bytes of a large value.
	Size    int
	fixture fixture
	// Callers repeat the operation in turns. With none, it runs once.
	Callers int
	prepare preparation
	peer    peer
}

// peer is another system, or a floor: simpler work for viewline or the machine.
type peer struct {
	name    string
	prepare preparation // nil means the row's own
}

// Peer returns the name of the side that the row is usually compared with.
func (r Row) Peer() string { return r.peer.name }

// IsEmbedded reports whether the row has no cluster, and therefore no Setup.
func (r Row) IsEmbedded() bool {
	return slices.Contains([]fixture{embeddedKeys, embeddedEmpty, spilledKeys, spilledEmpty}, r.fixture)
}

func (r Row) preparationOf(name string) preparation {
	if name == r.peer.name && r.peer.prepare != nil {
		return r.peer.prepare
	}
	return r.prepare
}

// Rows returns all rows.
func Rows() []Row {
	return slices.Concat(dataRows(), operatorRows(), shellRows(), embeddedRows(), clientRows(), libraryRows())
}

func inPsql(arguments string, before ...string) peer {
	return peer{side.Postgres, command(psql+arguments, before...)}
}

func inSQL(do work) peer { return peer{side.Postgres, connected(do)} }

// These commands are also floors.
const (
	importCSV   = "viewline import in.csv"
	exportJSONL = "viewline export out.jsonl"
	getKey      = "viewline get $KEY"
)

// dataRows returns the commands that read or write keys.
func dataRows() []Row {
	const (
		allRows    = "select * from t order by key"
		allJSON    = "select row_to_json(t) from t order by key"
		scanAll    = "viewline scan user/ --timeout 0"
		writeJSONL = `sed -E '1d; s/(.*),(.*)/{"key":"\1","value":"\2"}/' in.csv >out.jsonl`
	)
	copyOut := func(query string) peer { return inPsql(`-c '\copy (` + query + `) to out csv' -c '\! sync out'`) }
	return []Row{
		{"import-csv", million, inputFile, once, command(importCSV), inPsql(copyInput)},
		{"import-jsonl", million, inputFile, once, command("viewline import out.jsonl", writeJSONL), inPsql(copyInput)},
		{"export-csv", million, keys, once, command("viewline export out.csv"), copyOut(allRows)},
		{"export-jsonl", million, keys, once, command(exportJSONL), copyOut(allJSON)},
		{"scan-table", million, keys, once, command(scanAll), inPsql("-c '" + allRows + "'")},
		{"scan-json", million, keys, once, command(scanAll + " -o json"), inPsql("-Atc '" + allJSON + "'")},
		{"scan-count", million, keys, once, command(scanAll + " --count"), inPsql("-c 'select count(*) from t'")},
		{"command-get", million, keys, 1, command(getKey), inPsql(`-c "select * from t where key = '$KEY'"`)},
	}
}

// operatorRows returns backups, repairs, restarts and moves.
func operatorRows() []Row {
	const (
		backup    = "viewline backup out"
		unlimited = backup + " --rate 0"
		changeKey = "viewline put $KEY b"
		deleteAll = "viewline delete --prefix user/"
		markState = `viewline put a b -o json | grep -oE '[0-9]{18,}' >out.at`
		revert    = "viewline revert user/ --at $(cat out.at) --apply --save out"
		dump      = "pg_dump -Fc -Z0 -f out $URL"
	)
	var (
		increment = command(unlimited+" --incremental", unlimited, changeKey)
		pgDump    = peer{side.Postgres, command(dump)}
		pgRestore = peer{side.Postgres, command("pg_restore -d $URL out", dump, psql+"-c 'drop table t'")}
		idle      = peer{"sleep", busy(command("sleep 1"))}
		checksum  = peer{"sha256sum", command("sha256sum in.csv")}
		importing = peer{"import", command(importCSV)}
		exporting = peer{"export", command(exportJSONL)}
	)
	return []Row{
		{"backup", 100_000, keys, once, command(backup), pgDump},
		{"backup-busy", 100_000, keys, once, busy(command(backup)), idle},
		{"backup-unlimited", million, keys, once, command(unlimited), pgDump},
		{"backup-increment", million, keys, once, increment, peer{"get", command(getKey)}},
		{"backup-verify", million, keys, once, command("viewline backup verify out", unlimited), checksum},
		{"restore", million, keys, once, command("viewline restore out --into out.store", unlimited), pgRestore},
		{"revert-key", million, keys, once, command(revert, markState, changeKey), exporting},
		{"revert-delete", million, keys, once, command(revert, markState, deleteAll), importing},
		{"delete-prefix", million, keys, once, command(deleteAll), inPsql("-c 'delete from t'")},
		{"restart", million, keys, once, restart, peer{name: side.Postgres}},
		{"move", million, keys, once, move, importing},
		{"move-busy", 100_000, keys, once, busy(move), idle},
	}
}

// shellRows returns scripts with one statement for each key.
func shellRows() []Row {
	const (
		shell  = "viewline shell out"
		upsert = `insert into t values ('\1', '\2') on conflict (key) do update set value = excluded.value;`
		lookUp = `select * from t where key = '\1';`
	)
	// In a statement, \1 is the key and \2 the value.
	script := func(statement string) string { return `sed -E "1d; s/(.*),(.*)/` + statement + `/" in.csv >out` }
	return []Row{
		{"shell-puts", 10_000, keys, once, command(shell, script(`put \1 \2`)), inPsql("-f out", script(upsert))},
		{"shell-gets", 10_000, keys, once, command(shell, script(`get \1`)), inPsql("-f out", script(lookUp))},
	}
}

// largeBytes is the default size of a large value.
const largeBytes = 1000 << 10

func embeddedRows() []Row {
	badger := peer{name: side.Badger}
	return []Row{
		{"embedded-open", million, embeddedKeys, once, openAndGet, badger},
		{"embedded-load", million, embeddedEmpty, once, connected(putInBatches), badger},
		{"embedded-get", million, embeddedKeys, 1, connected(get), badger},
		{"embedded-get64", million, embeddedKeys, 64, connected(get), badger},
		{"embedded-view", million, embeddedKeys, 1, connected(viewTenKeys), badger},
		{"embedded-scan", million, embeddedKeys, once, connected(scan), badger},
		{"embedded-put", million, embeddedKeys, 1, connected(put), badger},
		{"embedded-put64", million, embeddedKeys, 64, connected(put), badger},
		{"embedded-txn-puts", 50_000, embeddedKeys, once, connected(putAtOnce), badger},
		{"embedded-txn-gets", 50_000, embeddedKeys, once, connected(getAndPutAtOnce), badger},
		{"embedded-put-large", largeBytes, embeddedEmpty, 1, connected(putLarge), badger},
		{"embedded-get-large", largeBytes, embeddedEmpty, 1, getLarge, badger},
		{"spilled-load", million, spilledEmpty, once, connected(putInBatches), badger},
		{"spilled-get", million, spilledKeys, 1, connected(get), badger},
		{"spilled-scan", million, spilledKeys, once, connected(scan), badger},
	}
}

// clientRows returns the clients in other languages. Their floors are the same calls on a shorter path.
func clientRows() []Row {
	inGo := func(do work) peer { return peer{"Go", connected(do)} }
	overHTTP := func(do work) peer { return peer{"HTTP", connected(do)} }
	return []Row{
		{"http-get1", 100_000, keys, 1, connected(httpGet), inGo(get)},
		{"http-put1", 100_000, keys, 1, connected(httpPut), inGo(put)},
		{"http-txn", 1000, keys, 1, connected(httpTxn), inGo(putAtOnce)},
		{"http-scan", 10_000, keys, 1, connected(httpScan), inGo(scan)},
		{"python-get", 100_000, keys, 1, python, overHTTP(httpGet)},
		{"python-txn", 10_000, keys, 1, python, overHTTP(httpTxn)},
		{"python-scan", 100_000, keys, 1, python, inGo(scan)},
		{"python-get-large", largeBytes, empty, 1, python, peer{"Go", getLarge}},
	}
}

// libraryRows returns tables, trees, queues and watches.
func libraryRows() []Row {
	walk, remove := onTreeInSQL(walkInSQL, 0), onTreeInSQL(removeInSQL, 0)
	return []Row{
		{"table-insert", 100_000, noPeople, once, connected(insertPeople), inSQL(insertPeopleInSQL)},
		{"table-get", 100_000, people, 1, onTable(getPerson), inSQL(getPersonInSQL)},
		{"table-query", 100_000, people, 1, onTable(queryCity), inSQL(queryCityInSQL)},
		{"table-index", 100_000, people, once, connected(buildIndex), inSQL(buildIndexInSQL)},
		{"tree-list", 100_000, wideTree, once, onTree(listChildren), onTreeInSQL(listInSQL, 1)},
		{"tree-stat", 100_000, wideTree, once, onTree(countChildren), peer{side.Postgres, countChildrenInSQL}},
		{"tree-walk", 100_000, wideTree, once, onTree(walkTree), walk},
		{"tree-walk-mixed", 100_000, mixedTree, once, onTree(walkTree), walk},
		{"tree-walk-deep", 10_000, deepTrees, once, onTree(walkTree), walk},
		{"tree-remove", 100_000, wideTree, once, onTree(removeTree), remove},
		{"tree-remove-mixed", 100_000, mixedTree, once, onTree(removeTree), remove},
		{"tree-remove-deep", 10_000, deepTrees, once, onTree(removeTree), remove},
		{"queue-take", 10_000, items, once, connected(takeItems), inSQL(takeItemsInSQL)},
		{"watch-event", 1000, empty, 1, watchEachKey, peer{name: side.Etcd}},
		{"watch-fanout", 1000, empty, 1, watchOneKey, peer{name: side.Etcd}},
	}
}
