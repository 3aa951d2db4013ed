/**
 * The headings under which `muster --help` groups the commands. Each begins with `Commands:`, like the
 * heading in a subcommand's help, because scripts that parse the help look for that word.
 */
export const groups = {
  everyday: "Commands: common",
  changing: "Commands: changing deployments",
  looking: "Commands: inspecting deployments",
  replicas: "Commands: accessing replicas",
  files: "Commands: manifests, images and volumes",
  network: "Commands: network",
  machines: "Commands: machines and the fleet",
  others: "Commands: contexts, testing, completion and help",
} as const;
