//go:build race

package fastio

const raceDetector = true
