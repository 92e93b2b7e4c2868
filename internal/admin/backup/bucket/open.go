package bucket

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// Scheme begins the address of a bucket.
const Scheme = "s3://"

var (
	// ErrAddress means that an address is not s3://BUCKET/PREFIX?endpoint=URL&region=NAME&credentials=SOURCE, or that a variable which
	// it needs is missing or wrong.
	ErrAddress = errors.New("backup: bad address of a bucket")
	// ErrInsecure means that the connection would be plaintext, and not on loopback.
	ErrInsecure = errors.New("backup: refusing plaintext")
)

// Options configure Open.
type Options struct {
	// Insecure allows plaintext to hosts other than loopback.
	Insecure bool
	// Retrying, if set, is called before each backoff with the error and the delay, possibly concurrently.
	Retrying func(err error, delay time.Duration)
	// Transport replaces the network in tests, also for credentials.
	Transport http.RoundTripper
}

// Open returns the store at an address. It connects to nothing yet. What the address omits comes from the variables
// and files of Amazon's tools. Without a region, the store is asked for the bucket's.
func Open(address string, options Options) (*Bucket, error) {
	parsed, err := url.Parse(address)
	if err != nil || !strings.HasPrefix(address, Scheme) || parsed.Host == "" {
		return nil, fmt.Errorf("%w: %q, need s3://BUCKET/PREFIX", ErrAddress, address)
	}
	query, err := url.ParseQuery(parsed.RawQuery)
	if err != nil || strings.Contains(address, "#") || parsed.User != nil {
		return nil, fmt.Errorf("%w: it has a user, a fragment or a malformed query; write # as %%23", ErrAddress)
	}
	for key := range query {
		if key != "endpoint" && key != "region" && key != "credentials" {
			return nil, fmt.Errorf("%w: it has %q, and the parameters are endpoint, region and credentials", ErrAddress, key)
		}
	}
	configured, err := configuredEndpoint(query)
	if err != nil {
		return nil, err
	}
	endpoint, err := endpointOf(configured, options.Insecure)
	if err != nil {
		return nil, err
	}
	sections, err := selectedProfile(query)
	if err != nil {
		return nil, err
	}
	region, bundle := sections.defaults()
	if options.Transport == nil {
		bundle = cmp.Or(os.Getenv("AWS_CA_BUNDLE"), bundle)
		if options.Transport, err = transportOf(endpoint.Scheme == "https", bundle); err != nil {
			return nil, err
		}
	}
	source, err := credentialsOf(query.Get("credentials"), options.Transport)
	if err != nil {
		return nil, err
	}
	b := &Bucket{name: parsed.Host, retrying: options.Retrying}
	if prefix := strings.Trim(parsed.Path, "/"); prefix != "" {
		b.prefix = prefix + "/"
	}
	region = cmp.Or(query.Get("region"), os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), region)
	connect := func(region string) (*minio.Client, error) {
		// minio-go needs a second attempt to correct the region. All other retries are those of Bucket.retry.
		return minio.New(endpoint.Host, &minio.Options{
			Creds: source, Secure: endpoint.Scheme == "https", Transport: watchedTransport{options.Transport},
			Region: region, MaxRetries: 2,
		})
	}
	if b.located, err = connect(region); err == nil {
		b.fallback, err = connect(cmp.Or(region, "us-east-1"))
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrAddress, err)
	}
	return b, nil
}

// credentialsOf returns a source of credentials. There is no chain of fallbacks: only "role" contacts a metadata service.
func credentialsOf(source string, transport http.RoundTripper) (*credentials.Credentials, error) {
	client := &http.Client{Transport: transport, Timeout: requestTimeout}
	switch source {
	case "", "env":
		key, secret := os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY")
		if key == "" || secret == "" {
			return nil, fmt.Errorf("%w: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or add credentials=profile or credentials=role", ErrAddress)
		}
		return credentials.NewStaticV4(key, secret, os.Getenv("AWS_SESSION_TOKEN")), nil
	case "profile":
		source := credentials.New(&profileProvider{client: client})
		if _, err := source.GetWithContext(nil); err != nil {
			return nil, fmt.Errorf("%w: profile %q: %w", ErrAddress, profileName(), err)
		}
		return source, nil
	case "role":
		role := &credentials.IAM{Client: client}
		switch {
		case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
			role.Endpoint = os.Getenv("AWS_ENDPOINT_URL_STS")
		case os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")+os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") == "":
			role.Endpoint = os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT")
		}
		return credentials.New(role), nil
	default:
		return nil, fmt.Errorf("%w: credentials is %q, need env, profile or role", ErrAddress, source)
	}
}

func endpointOf(text string, insecure bool) (*url.URL, error) {
	text = cmp.Or(text, "https://s3.amazonaws.com")
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}
	endpoint, err := url.Parse(text)
	if err != nil || endpoint.Host == "" || endpoint.Scheme != "https" && endpoint.Scheme != "http" || strings.Trim(endpoint.Path, "/") != "" {
		return nil, fmt.Errorf("%w: its endpoint is %q, need https://HOST:PORT", ErrAddress, text)
	}
	host := endpoint.Hostname()
	if ip := net.ParseIP(host); endpoint.Scheme == "http" && !insecure && host != "localhost" && (ip == nil || !ip.IsLoopback()) {
		return nil, fmt.Errorf("%w to %s: it is not on loopback", ErrInsecure, text)
	}
	return endpoint, nil
}

// transportOf returns a transport that also trusts the authorities in a file, if one is named.
func transportOf(secure bool, file string) (*http.Transport, error) {
	transport, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	if file == "" || !secure {
		return transport, nil
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("%w: AWS_CA_BUNDLE or ca_bundle: %w", ErrAddress, err)
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	if !roots.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%w: AWS_CA_BUNDLE or ca_bundle: there is no certificate in %s", ErrAddress, file)
	}
	transport.TLSClientConfig.RootCAs = roots
	return transport, nil
}
