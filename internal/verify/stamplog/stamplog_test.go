package stamplog

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestCheckFindsEachFaultOfALog(t *testing.T) {
	const log Log = "log/"
	commits := []Commit{{TS: 10, Values: []string{"c"}}, {TS: 9, Values: []string{"a", "b"}}}
	a := Entry{log.Key(9, 0), "a"}
	b := Entry{log.Key(9, 1), "b"}
	c := Entry{log.Key(10, 0), "c"}
	assert.IsIncreasing(t, []string{a.Key, b.Key, c.Key})
	assert.NoError(t, (&Follower{log, []Entry{a, b, c}}).Check(commits))
	for name, test := range map[string]struct {
		received []Entry
		want     string
	}{
		"lost":                  {[]Entry{a, c}, "missed"},
		"lost at the end":       {[]Entry{a, b}, "missed"},
		"received twice":        {[]Entry{a, b, c, c}, "twice"},
		"written twice":         {[]Entry{a, b, c, {log.Key(11, 0), "c"}}, "no transaction committed"},
		"out of order":          {[]Entry{a, c, b}, "before"},
		"another stamp":         {[]Entry{a, b, {log.Key(11, 0), "c"}}, "no transaction committed"},
		"another value":         {[]Entry{a, b, {c.Key, "d"}}, "no transaction committed"},
		"of an aborted attempt": {[]Entry{{log.Key(8, 0), "a"}, a, b, c}, "no transaction committed"},
	} {
		assert.ErrorContains(t, (&Follower{log, test.received}).Check(commits), test.want, name)
	}
}
