/** The flag shared by commands that replace replicas as a side effect. */
export const discardOption = [
  "--discard-unnamed",
  "continue even if a replica would lose files in an image VOLUME that has no mount",
] as const;
