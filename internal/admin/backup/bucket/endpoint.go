package bucket

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"os"
	"regexp"
	"strings"
)

// configuredEndpoint returns the user's endpoint, with the precedence of Amazon's tools, or "" if there is none. An
// empty variable counts as unset.
func configuredEndpoint(query url.Values) (endpoint string, err error) {
	ignore := os.Getenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS")
	if query.Get("endpoint") != "" || strings.EqualFold(ignore, "true") {
		return query.Get("endpoint"), nil
	}
	endpoint = cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"))
	if query.Get("credentials") != "profile" {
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
	profile := settings{}
	maps.Copy(profile, config.find("profile", profileName()))
	maps.Copy(profile, secrets.section(profileName()))
	if strings.EqualFold(cmp.Or(ignore, profile["ignore_configured_endpoint_urls"]), "true") {
		return "", nil
	}
	if endpoint != "" {
		return endpoint, nil
	}
	if endpoint, err = profileEndpoint(profile, config); err != nil {
		return "", fmt.Errorf("%w: profile %q: %w", ErrAddress, profileName(), err)
	}
	return endpoint, nil
}

// profileName returns the profile of both the endpoint and the credentials.
func profileName() string {
	return cmp.Or(os.Getenv("AWS_PROFILE"), os.Getenv("AWS_DEFAULT_PROFILE"), "default")
}

// profileEndpoint returns the endpoint for S3 in the profile's services, or else the profile's own. Wrong indentation
// is an error, because it would send a backup to Amazon S3.
func profileEndpoint(profile settings, config sharedFile) (string, error) {
	if name, found := profile["services"]; found {
		services := config.find("services", name)
		if len(services) == 0 {
			services = config.find("services", bareValue(name))
		}
		if len(services) == 0 {
			return "", fmt.Errorf("the config file has no settings under [services %s]; add them, or remove services",
				bareValue(name))
		}
		s3, found := services["s3"]
		if found && !strings.HasPrefix(s3, "\n") {
			return "", fmt.Errorf(`in [services %s], indented settings must follow the line "s3 ="`, bareValue(name))
		}
		if endpoint := nestedValue(s3, "endpoint_url"); endpoint != "" {
			return bareValue(endpoint), nil
		}
	}
	if endpoint := profile["endpoint_url"]; endpoint != "" {
		return bareValue(endpoint), nil
	}
	for key, value := range profile {
		if !strings.HasPrefix(value, "\n") && nestedValue(value, "endpoint_url")+nestedValue(value, "services") != "" {
			return "", fmt.Errorf("its endpoint is indented, which makes it a part of %s; align the lines", key)
		}
	}
	return "", nil
}

// bareValue removes quotes, a comment and further lines, with which Amazon's tools could not use the value.
func bareValue(value string) string {
	bare := regexp.MustCompile(`[#;\n]`).Split(strings.TrimSpace(value), 2)[0]
	return strings.Trim(bare, "\"' \t")
}
