/**
 * The `--discard-unnamed` flag, shared by commands that replace replicas and would thereby lose the files in
 * an image's unmounted `VOLUME` paths.
 */
export const discardOption = [
  "--discard-unnamed",
  "continue even if a replica would lose files in an image VOLUME that has no mount",
] as const;
