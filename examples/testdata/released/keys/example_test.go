package keys_test

import (
	"fmt"
	"slices"

	"github.com/viewline/viewline/keys"
)

// Keys sort as their tuples do, so seat 9 comes before seat 12.
func Example() {
	var seats []string
	for _, seat := range []int{12, 9, 100} {
		key, err := keys.Pack("seat", "hall", seat)
		if err != nil {
			fmt.Println(err)
		}
		seats = append(seats, key)
	}
	slices.Sort(seats)
	for _, key := range seats {
		fmt.Println(keys.Unpack(key))
	}
	// Output:
	// [seat hall 9] <nil>
	// [seat hall 12] <nil>
	// [seat hall 100] <nil>
}

// The range contains all seats of the hall, but neither the hall itself nor the seats of the balcony.
func ExampleRange() {
	from, to, err := keys.Range("seat", "hall")
	fmt.Println(err)
	for _, tuple := range []keys.Tuple{{"seat", "hall"}, {"seat", "hall", 1}, {"seat", "hall", 2, "reserved"}, {"seat", "balcony", 1}} {
		key, err := keys.Pack(tuple...)
		fmt.Println(tuple, from <= key && key < to, err)
	}
	// Output:
	// <nil>
	// [seat hall] false <nil>
	// [seat hall 1] true <nil>
	// [seat hall 2 reserved] true <nil>
	// [seat balcony 1] false <nil>
}
