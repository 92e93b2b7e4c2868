// Command tableload uses one table as different releases of an application would. scripts/promises.sh builds it with
// the latest release and with this tree, so it uses only the API of that release.
//
//	tableload ROWS write    change random rows until SIGTERM
//	tableload ROWS put      change one row
//	tableload ROWS check    compare each index with the rows
//
// ROWS selects the struct: first, second, or retagged. version1 and version2 are second with that version.
// VIEWLINE_COORDINATORS and VIEWLINE_IDENTITY select the cluster.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/table"
)

type first struct {
	ID, Code int
	Group    string
}

// second has an optional indexed field, and a new one.
type second struct {
	ID, Code int
	Group    *string
	Extra    string
}

type retagged struct {
	ID, Code int
	Group    string `json:"team"`
}

const rowCount = 20

var errUsage = errors.New("usage: tableload first|second|retagged|version1|version2 write|put|check")

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "tableload:", err)
		os.Exit(1)
	}
}

func run(arguments []string) error {
	if len(arguments) != 2 {
		return errUsage
	}
	definition := table.Definition{Name: "items", Key: []string{"ID"}, Indexes: []table.Index{
		{Name: "code", Fields: []string{"Code"}, Unique: true}, {Name: "group", Fields: []string{"Group"}},
	}}
	group := func() string { return strings.Repeat("a", rand.N(3)) }
	switch arguments[0] {
	case "first":
		return use(definition, arguments[1], func(id, code int) first { return first{id, code, group()} })
	case "retagged":
		return use(definition, arguments[1], func(id, code int) retagged { return retagged{id, code, group()} })
	case "version1", "version2":
		version := map[string]int64{"version1": 1, "version2": 2}[arguments[0]]
		reflect.ValueOf(&definition).Elem().FieldByName("Version").SetInt(version) // 1.0.0 lacks the field
		fallthrough
	case "second":
		return use(definition, arguments[1], func(id, code int) second {
			return second{id, code, []*string{nil, new(group())}[rand.N(2)], "extra"}
		})
	default:
		return errUsage
	}
}

func use[R any](definition table.Definition, command string, newRow func(id, code int) R) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	c, err := clerk.Dial(ctx, clerk.Options{
		Coordinators: strings.Split(os.Getenv("VIEWLINE_COORDINATORS"), ","), Identity: os.Getenv("VIEWLINE_IDENTITY"),
	})
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	items, err := table.Open[R](ctx, c, definition)
	if err != nil {
		return err
	}
	if command == "check" {
		return c.View(ctx, func(s *clerk.Snapshot) error { return check(ctx, s, items) })
	}
	running, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	for commits := 0; commits == 0 || command == "write" && running.Err() == nil; {
		err := c.Update(ctx, func(tx *clerk.Txn) error {
			return cmp.Or(items.Delete(ctx, tx, rand.N(4*rowCount)), items.Put(ctx, tx, newRow(rand.N(rowCount), rand.N(50))))
		})
		if err == nil {
			commits++
		} else if !errors.Is(err, table.ErrDuplicate) {
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
	return nil
}

// check fails unless each index returns every row once. A query also fails at an entry that differs from its row.
func check[R any](ctx context.Context, s *clerk.Snapshot, items *table.Table[R]) error {
	var all []int64
	for _, index := range []string{"", "code", "group"} {
		rows, err := items.List(ctx, s, table.Query{Index: index})
		if err != nil {
			return err
		}
		var ids []int64
		for _, row := range rows {
			ids = append(ids, reflect.ValueOf(row).FieldByName("ID").Int())
		}
		slices.Sort(ids)
		if index == "" {
			all = ids
		}
		if len(ids) == 0 || !slices.Equal(ids, all) {
			return fmt.Errorf("index %q has the rows %v, and the table has %v", index, ids, all)
		}
	}
	return nil
}
