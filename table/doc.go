// Package table stores Go structs as rows, with a primary key and secondary indexes.
//
//	users, err := table.Open[User](ctx, c, table.Definition{
//		Name:    "users",
//		Key:     []string{"ID"},
//		Indexes: []table.Index{{Name: "email", Fields: []string{"Email"}, Unique: true}},
//	})
//	...
//	err = c.Update(ctx, func(tx *clerk.Txn) error {
//		return users.Insert(ctx, tx, User{ID: 7, Email: "alice@example.com"})
//	})
//
// Rows and their index entries are ordinary keys, written in the caller's transaction. One transaction can therefore
// span several tables and other keys. docs/guide/TABLES.md is the guide.
//
// # Costs
//
// A write takes one round trip to read the old rows and the definition, and another if it changes a unique index. It
// uses the shards of the row and of its changed index entries, and up to two with copies of the definition. While an
// index is added or dropped, writers may wait as long as those of the hottest row. A transaction of Rewrite ends after
// at most 256 rows, 2 MiB or 50 ms in its function, and writers of those rows may have to wait for it.
//
// # Implementation
//
// The cluster stores each table's definition, its schema (schema.go). Every write reads the schema in its transaction,
// checks it against the program's definition (binding.go), and maintains exactly its indexes (entries.go). So once a new
// index is in the schema, no write that ignores it can commit. BuildIndex then adds the entries of the older rows, and
// marks the index as ready (build.go). version.go raises the table's version, and rewrite.go changes all its rows.
// With the default codec, keep.go keeps the stored text of unchanged values, json.go detects renamed fields, text.go
// refuses invalid UTF-8, and numbers.go keeps the numbers in an any exact.
// docs/internals/FORMATS.md#table-keys specifies the keys.
package table
