/** The flag shared by commands that replace replicas as a side effect. */
export const discardOption = [
  "--discard-unnamed",
  "go on although a replica loses the files in a VOLUME of its image that has no mount",
] as const;
