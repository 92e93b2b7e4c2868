package main

import (
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

const imageUser = 65532

// image returns an OCI image layout as a tar file. It also has the manifest.json that Docker's classic store needs.
func (t *target) image() (file, error) {
	layer, err := tarOf(t.imageFiles(), t.time)
	if err != nil {
		return file{}, err
	}
	compressed, err := compress(layer)
	if err != nil {
		return file{}, err
	}
	l := layout{files: []file{{name: "blobs/", mode: 0o755}, {name: "blobs/sha256/", mode: 0o755}}}
	schema, tag := specs.Versioned{SchemaVersion: 2}, "viewline:"+t.version
	layers := []oci.Descriptor{l.addBlob(oci.MediaTypeImageLayerGzip, compressed)}
	config := l.addBlob(oci.MediaTypeImageConfig, l.encode(t.imageConfig(digest.FromBytes(layer))))
	manifest := l.addBlob(oci.MediaTypeImageManifest, l.encode(oci.Manifest{
		Versioned: schema, MediaType: oci.MediaTypeImageManifest, Config: config, Layers: layers,
	}))
	// containerd and Podman take the name from here, in the form to which Docker and Kubernetes expand a short name.
	manifest.Annotations = map[string]string{
		"io.containerd.image.name": "docker.io/library/" + tag, oci.AnnotationRefName: t.version,
	}
	l.add(oci.ImageLayoutFile, l.encode(oci.ImageLayout{Version: oci.ImageLayoutVersion}))
	l.add(oci.ImageIndexFile, l.encode(oci.Index{
		Versioned: schema, MediaType: oci.MediaTypeImageIndex, Manifests: []oci.Descriptor{manifest},
	}))
	l.add("manifest.json", l.encode([]map[string]any{{
		"Config": blobPath(config), "RepoTags": []string{tag}, "Layers": []string{blobPath(layers[0])},
	}}))
	data, err := tarOf(l.files, t.time)
	return file{name: t.name() + ".oci.tar", data: data}, errors.Join(l.err, err)
}

func (t *target) imageConfig(layer digest.Digest) oci.Image {
	return oci.Image{
		Created:  &t.time,
		Platform: oci.Platform{OS: t.os, Architecture: t.arch},
		RootFS:   oci.RootFS{Type: "layers", DiffIDs: []digest.Digest{layer}},
		History:  []oci.History{{Created: &t.time, CreatedBy: "make release"}},
		Config: oci.ImageConfig{
			Entrypoint:   []string{"/usr/bin/viewline"},
			User:         fmt.Sprintf("%d:%[1]d", imageUser),
			Env:          []string{"PATH=/usr/bin"},
			WorkingDir:   "/var/lib/viewline",
			Volumes:      map[string]struct{}{"/var/lib/viewline": {}},
			ExposedPorts: map[string]struct{}{"7001/tcp": {}},
			Labels:       map[string]string{oci.AnnotationVersion: t.version, oci.AnnotationRevision: t.commit},
		},
	}
}

func (t *target) imageFiles() (files []file) {
	for _, directory := range []string{
		"etc/", "etc/ssl/", "etc/ssl/certs/", "usr/", "usr/bin/", "usr/share/", "usr/share/doc/",
		"usr/share/doc/viewline/", "var/", "var/lib/",
	} {
		files = append(files, file{name: directory, mode: 0o755})
	}
	return append(files,
		file{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, data: rootCertificates()}, // for backups to S3
		file{name: "tmp/", mode: 0o1777}, // for exports
		file{name: "usr/bin/viewline", mode: 0o755, data: t.binary},
		file{name: "usr/share/doc/viewline/LICENSE", mode: 0o644, data: t.license},
		file{name: "usr/share/doc/viewline/" + noticesName, mode: 0o644, data: t.notices},
		file{name: "var/lib/viewline/", mode: 0o755, owner: imageUser},
	)
}

// rootCertificates returns Mozilla's roots, except those with a constraint, which a PEM file cannot express.
func rootCertificates() (text []byte) {
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return text
}

// layout collects the files of an image layout, and the errors of encode.
type layout struct {
	files []file
	err   error
}

func (l *layout) encode(value any) []byte {
	data, err := json.Marshal(value)
	l.err = errors.Join(l.err, err)
	return data
}

func (l *layout) add(name string, data []byte) {
	l.files = append(l.files, file{name: name, mode: 0o644, data: data})
}

func (l *layout) addBlob(mediaType string, data []byte) oci.Descriptor {
	blob := oci.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}
	l.add(blobPath(blob), data)
	return blob
}

func blobPath(blob oci.Descriptor) string { return "blobs/sha256/" + blob.Digest.Encoded() }
