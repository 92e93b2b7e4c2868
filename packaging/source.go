package main

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"time"
)

// versionFile is read as text, because importing it would tie this module's dependencies to viewline's.
const versionFile = "internal/base/buildinfo/buildinfo.go"

// source describes the checkout.
type source struct {
	version, commit string
	time            time.Time // of the commit, and so of every packaged file
	dirty           bool
}

func readSource() (source, error) {
	text, err := os.ReadFile(checkout + "/" + versionFile)
	if err != nil {
		return source{}, err
	}
	match := regexp.MustCompile(`(?m)^const Version = "(\d+\.\d+\.\d+(-[a-z0-9.]+)?)"$`).FindSubmatch(text)
	if match == nil {
		return source{}, errors.New(versionFile + " must declare a Version such as 1.2.3 or 1.2.3-rc.1")
	}
	head, err := run(checkout, nil, "git", "log", "-1", "--no-show-signature", "--format=%H %ct")
	if err != nil {
		return source{}, fmt.Errorf("build a release in a git clone: %w", err)
	}
	var commit string
	var seconds int64
	if _, err := fmt.Sscan(head, &commit, &seconds); err != nil {
		return source{}, fmt.Errorf("git log printed %q: %w", head, err)
	}
	changes, err := run(checkout, nil, "git", "status", "--porcelain")
	return source{string(match[1]), commit, time.Unix(seconds, 0).UTC(), changes != ""}, err
}

// checkTag fails if the source may not be published as tag. An empty tag means a local build.
func (s source) checkTag(tag string) error {
	switch {
	case tag == "":
		return nil
	case tag != "v"+s.version:
		return fmt.Errorf("the tag %s differs from the source's version: tag v%s, or edit %s",
			tag, s.version, versionFile)
	case s.dirty:
		return errors.New("the checkout has uncommitted changes: commit or remove them")
	}
	return nil
}
