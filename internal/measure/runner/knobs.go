package runner

import "maps"

// WithKnob extends each combination of knobs by each value of another knob, which changes fastest.
func WithKnob(combinations []map[string]string, knob string, values []string) (extended []map[string]string) {
	for _, knobs := range combinations {
		for _, value := range values {
			next := map[string]string{knob: value}
			maps.Copy(next, knobs)
			extended = append(extended, next)
		}
	}
	return extended
}
