// Package repository finds the repository for the commands of this module, and runs programs in it.
package repository

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Enter makes the repository's root the working directory, and returns its path. `go run -C bench/peers` starts a
// command below it, but the paths in its flags are meant from the root.
func Enter() (string, error) {
	directory, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		if _, err := os.Stat(filepath.Join(directory, "bench", "peers", "go.mod")); err == nil {
			return directory, os.Chdir(directory)
		}
		parent := filepath.Dir(directory)
		if parent == directory {
			return "", errors.New("run this command in viewline's repository")
		}
		directory = parent
	}
}

// Output runs a program in a directory, and returns what it prints.
func Output(ctx context.Context, directory, program string, arguments ...string) (string, error) {
	command := exec.CommandContext(ctx, program, arguments...)
	command.Dir, command.Stderr = directory, os.Stderr
	text, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", program, strings.Join(arguments, " "), err)
	}
	return strings.TrimSpace(string(text)), nil
}
