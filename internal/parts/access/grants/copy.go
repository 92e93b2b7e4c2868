package grants

// Each node polls the coordinator for the user table every AskMillis, and uses a response for ValidMillis. A change is
// therefore in force on every node after ValidMillis at the latest. ExpiredMillis is that time on the clock of another
// machine, which may run 1% faster.
const (
	AskMillis     = 3000
	ValidMillis   = 10_000
	ExpiredMillis = ValidMillis + ValidMillis/100
)

// Copy is a node's cached user table. It is immutable. Times are milliseconds of a monotonic clock.
type Copy struct {
	table *Table
	asked int64
}

// NewCopy returns an empty, invalid Copy.
func NewCopy() *Copy { return &Copy{asked: -ValidMillis} }

// Renew returns the Copy after a response. asked is a time before the request was sent.
func (c *Copy) Renew(table *Table, asked int64) *Copy {
	if asked < c.asked { // rule: Asked
		return c // the response to a later request has already arrived
	}
	return &Copy{table: table, asked: asked}
}

// Latest returns the newest table that is known, however old it is.
func (c *Copy) Latest() *Table { return c.table }

// Valid reports whether the node may still use the copy.
func (c *Copy) Valid(now int64) bool {
	return now-c.asked < ValidMillis // rule: Silent
}
