# An operations task in a microVM: every night, the job starts a rolling restart of shop/web.
# No socket crosses into a guest, so the job calls the API over HTTPS with a token. See ../README.md.
name: nightly-restart
namespace: shop
runtime: vm
image: curlimages/curl:8.11.1
entrypoint: [sh, -ec]
command:
  # curl reads the header from standard input, so that the token is not among its arguments.
  - |
    printf 'Authorization: Bearer %s\n' "$(cat /run/secrets/token)" |
      curl --silent --show-error --fail --header @- --output /dev/null \
        --request POST "$MUSTER_HOST/v1/deployments/$TARGET/restart"
    echo "started a rolling restart of $TARGET"
env:
  MUSTER_HOST: https://fleet.example.org
  TARGET: shop/web
files:
  - { path: /run/secrets/token, from: restart-token }
resources: { memory: 64Mi }
job:
  schedule: "0 4 * * *"
  timeLimit: 10m
