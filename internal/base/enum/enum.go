// Package enum formats the values of enumerations.
package enum

import "fmt"

// Name returns names[value]. For a value without a name, it returns the number in a format such as "kind %d".
func Name[T ~uint8](value T, names []string, format string) string {
	if int(value) < len(names) && names[value] != "" {
		return names[value]
	}
	return fmt.Sprintf(format, uint8(value))
}
