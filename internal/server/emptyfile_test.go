package server

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEmptyConfigurationFile(t *testing.T) {
	for _, text := range []string{"", "\r\n", "\ufeff", "\xff\xfe"} {
		path := writeLayout(t, text)
		_, err := ReadLayout(path)
		require.ErrorContains(t, err, "the file is empty")
		_, err = ReadNodeConfig(path)
		require.ErrorContains(t, err, "the file is empty")
	}
}
