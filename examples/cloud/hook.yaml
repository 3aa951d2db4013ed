# A hook for `muster add machines` that manages Hetzner Cloud servers. Not tested against a real cloud.
# See docs/guides/machines-on-demand.md.
name: cloud
namespace: muster
replicas: 0
# Replace this with your own image that has sh, grep and hcloud.
image: registry.example.com/ops/hcloud:1
env:
  HCLOUD_TOKEN: { from: cloud-token }
  # `hcloud server-type list` shows the current types. Not every location offers each type.
  SERVER_TYPE: cpx32
  LOCATION: nbg1
# A CLI that uses the machine's cloud identity instead of a token needs reach: [metadata].
entrypoint:
  - sh
  - -ec
  - |
    list() { hcloud server list --selector muster=on-demand --output noheader --output columns=name; }
    case $1 in
      create)
        hcloud server create --name "$2" --label muster=on-demand --type "$SERVER_TYPE" --location "$LOCATION" \
          --image debian-13 --ssh-key admin --user-data-from-file - ;;
      delete)
        # A missing server is a success, but a failed list is not.
        names=$(list)
        if echo "$names" | grep -qw -- "$2"; then hcloud server delete "$2"; fi ;;
      list) list ;;
      *) exit 2 ;;
    esac
  - hook
