package main

import (
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestSelectTests(t *testing.T) {
	file := func(source string) *fstest.MapFile { return &fstest.MapFile{Data: []byte("package p\n" + source)} }
	module := fstest.MapFS{
		"a/one_test.go": file(`var seeds = testutil.Size(1, 9); func helper() { _ = seeds }; func (*world) Run() { testutil.Full() }`),
		"a/two_test.go": file(`func TestIndirect() { helper() }; func TestMethod() { run(&world{}) }; func TestPlain() { other.Size() }`),
		"a/use_test.go": file(`func (*site) grow() { testutil.Full() }; func TestOtherMethod() { new(site).stop() }`),
		"b/one_test.go": file(`func TestSameName() { helper() }`),
		"c/one_test.go": file(`func TestDirect() { testutil.SkipUnlessFull(t) }`),
	}
	names := []string{"testutil.Full", "testutil.Size", "testutil.SkipUnlessFull"}
	arguments, err := selectTests(module, names...)
	require.NoError(t, err)
	require.Equal(t, []string{"-run=^(TestMethod|TestIndirect|TestDirect)$", "./a", "./c"}, arguments)

	module["c/two_test.go"] = file(`func TestMain() { testutil.Full() }`)
	_, err = selectTests(module, names...)
	require.ErrorContains(t, err, "TestMain")
}
