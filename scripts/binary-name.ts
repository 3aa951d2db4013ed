/** Returns the name in dist/ of the binary for a target of build.ts. */
export function binaryName(target: string): string {
  return target === process.arch ? "muster" : `muster-${target}`;
}
