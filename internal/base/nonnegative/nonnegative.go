// Package nonnegative validates the numbers in a struct of options.
package nonnegative

import (
	"fmt"
	"reflect"
	"slices"
)

// Fields returns an error that names the first negative integer or duration among the fields of a struct. It skips the
// fields in except, for which a negative value has a meaning.
func Fields(options any, except ...string) error {
	for field, value := range reflect.ValueOf(options).Fields() {
		if value.CanInt() && value.Int() < 0 && !slices.Contains(except, field.Name) {
			return fmt.Errorf("%s is negative: %v", field.Name, value)
		}
	}
	return nil
}
