package grants

// Each node asks the coordinator for the users every AskMillis. It goes by an answer for ValidMillis, so after that time each change is in
// force everywhere: no node can still go by an answer that lacks it.
const (
	AskMillis   = 3000
	ValidMillis = 10_000
)

// Copy is what a node knows of the users. It is immutable. Times are milliseconds of a clock that only runs forward.
type Copy struct {
	table *Table
	asked int64
}

// NewCopy returns a Copy that knows nothing.
func NewCopy() *Copy { return &Copy{asked: -ValidMillis} }

// Renew returns the copy after an answer. asked is a time before the question was sent.
func (c *Copy) Renew(table *Table, asked int64) *Copy {
	if asked <= c.asked { // rule: Asked
		return c // it was overtaken by the answer to a later question
	}
	return &Copy{table: table, asked: asked}
}

// Latest returns the newest table that is known, however old it is.
func (c *Copy) Latest() *Table { return c.table }

// Valid reports whether the node may go by the copy.
func (c *Copy) Valid(now int64) bool {
	return now-c.asked < ValidMillis // rule: Silent
}
