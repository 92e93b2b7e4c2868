# current.yaml and 1.2.0.yaml are the CronJobs that the charts render with these values.
# scripts/promises.sh chart checks current.yaml.
image: viewline
gateway: {replicas: 0}
backup:
  schedule: 0 3 * * *
  location: s3://backups?endpoint=http://store.invalid:9000&region=test
  extraArgs: [--insecure]
