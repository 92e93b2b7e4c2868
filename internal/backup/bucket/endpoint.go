package bucket

import (
	"cmp"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"gopkg.in/ini.v1"
)

// configuredEndpoint returns the user's endpoint, with the precedence of Amazon's tools, or "" if there is none.
func configuredEndpoint(query url.Values) (string, error) {
	endpoint := cmp.Or(query.Get("endpoint"), os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"))
	if endpoint != "" || query.Get("credentials") != "profile" {
		return endpoint, nil
	}
	config, err := readSharedFile("AWS_CONFIG_FILE", "config")
	if err != nil {
		return "", err
	}
	secrets, err := readSharedFile("AWS_SHARED_CREDENTIALS_FILE", "credentials")
	if err != nil {
		return "", err
	}
	profile := cmp.Or(os.Getenv("AWS_PROFILE"), "default")
	setting := func(key string) string {
		value := cmp.Or(secrets.Section(profile).Key(key).String(),
			config.Section("profile "+profile).Key(key).String())
		if value == "" && profile == "default" {
			return config.Section(profile).Key(key).String()
		}
		return value
	}
	for _, line := range config.Section("services " + setting("services")).Key("s3").NestedValues() {
		if key, value, _ := strings.Cut(line, "="); strings.TrimSpace(key) == "endpoint_url" {
			return strings.TrimSpace(value), nil
		}
	}
	return setting("endpoint_url"), nil
}

// readSharedFile reads the file that a variable names, or else one in ~/.aws. A missing file is empty.
func readSharedFile(variable, name string) (*ini.File, error) {
	path := os.Getenv(variable)
	if home, err := os.UserHomeDir(); path == "" && err == nil {
		path = filepath.Join(home, ".aws", name)
	}
	// A profile inherits nothing from one whose name is a prefix of its own.
	options := ini.LoadOptions{Loose: true, AllowNestedValues: true, ChildSectionDelimiter: "\n"}
	file, err := ini.LoadSources(options, path)
	if err != nil {
		return nil, fmt.Errorf("%w: credentials=profile: %s: %w", ErrAddress, path, err)
	}
	return file, nil
}
