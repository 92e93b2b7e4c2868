package features

import (
	"context"
	"fmt"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/table"
)

const (
	peopleColumns = "(id int primary key, city int, age int, mail text unique, note text); create index on t (city, id)"
	cities        = 100
	queryLimit    = 100
)

// person is a row of the table, which has indexes of City and Mail.
type person struct {
	ID, City, Age int
	Mail, Note    string
}

func (d *data) person(i int) person {
	return person{
		ID: i, City: d.draw(i, cities), Age: d.draw(-i, 100),
		Mail: d.key(i) + "@example.org", Note: string(d.value(i)[40:]),
	}
}

func (d *data) personRecord(i int) string {
	p := d.person(i)
	return fmt.Sprintf("%d,%d,%d,%s,%s", p.ID, p.City, p.Age, p.Mail, p.Note)
}

func (s *system) openTable(ctx context.Context, more ...table.Index) (*table.Table[person], error) {
	indexes := append(more,
		table.Index{Name: "city", Fields: []string{"City"}},
		table.Index{Name: "mail", Fields: []string{"Mail"}, Unique: true})
	return table.Open[person](ctx, s.clerk, table.Definition{Name: "t", Key: []string{"ID"}, Indexes: indexes})
}

// inBatches passes all people to insert, which commits one transaction.
func (s *system) inBatches(insert func([]person) error) error {
	for from := 0; from < s.Size; from += batchSize {
		var batch []person
		for i := from; i < min(from+batchSize, s.Size); i++ {
			batch = append(batch, s.data.person(i))
		}
		if err := insert(batch); err != nil {
			return err
		}
	}
	return nil
}

func insertPeople(ctx context.Context, s *system) error {
	t, err := s.openTable(ctx)
	if err != nil {
		return err
	}
	return s.inBatches(func(batch []person) error {
		return s.clerk.Update(ctx, func(tx *clerk.Txn) error { return t.InsertMulti(ctx, tx, batch...) })
	})
}

// insertPeopleInSQL makes the transactions of insertPeople, each with one statement.
func insertPeopleInSQL(ctx context.Context, s *system) error {
	const insert = "insert into t select * from unnest($1::int[], $2::int[], $3::int[], $4::text[], $5::text[])"
	return s.inBatches(func(batch []person) error {
		var ids, cities, ages []int
		var mails, notes []string
		for _, p := range batch {
			ids = append(ids, p.ID)
			cities = append(cities, p.City)
			ages = append(ages, p.Age)
			mails = append(mails, p.Mail)
			notes = append(notes, p.Note)
		}
		_, err := s.pool.Exec(ctx, insert, ids, cities, ages, mails, notes)
		return err
	})
}

// onTable times work on a table that is already open.
func onTable(do func(context.Context, *system, *table.Table[person]) error) preparation {
	return func(ctx context.Context, s *system) (operation, error) {
		if err := s.connect(ctx); err != nil {
			return nil, err
		}
		t, err := s.openTable(ctx)
		return func(ctx context.Context) error { return do(ctx, s, t) }, err
	}
}

func getPerson(ctx context.Context, s *system, t *table.Table[person]) error {
	_, err := t.Lookup(ctx, s.data.pick(s.Size))
	return err
}

func getPersonInSQL(ctx context.Context, s *system) error {
	_, err := s.pool.Exec(ctx, "select * from t where id = $1", s.data.pick(s.Size))
	return err
}

func queryCity(ctx context.Context, s *system, t *table.Table[person]) error {
	query := table.Query{Index: "city", Prefix: []any{s.data.pick(cities)}, Limit: queryLimit}
	return s.clerk.View(ctx, func(snapshot *clerk.Snapshot) error {
		_, err := t.List(ctx, snapshot, query)
		return err
	})
}

func queryCityInSQL(ctx context.Context, s *system) error {
	query := fmt.Sprint("select * from t where city = $1 order by id limit ", queryLimit)
	_, err := s.pool.Exec(ctx, query, s.data.pick(cities))
	return err
}

func buildIndex(ctx context.Context, s *system) error {
	t, err := s.openTable(ctx, table.Index{Name: "age", Fields: []string{"Age"}})
	if err != nil {
		return err
	}
	return t.BuildIndex(ctx, "age")
}

func buildIndexInSQL(ctx context.Context, s *system) error {
	_, err := s.pool.Exec(ctx, "create index concurrently on t (age, id)")
	return err
}
