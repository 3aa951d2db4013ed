/** The generated names of one-off runs. */

/** `random` starts with six hex digits. */
export function runNameOf(stem: string, random: string): string {
  return `${stem.slice(0, 52).replace(/-+$/, "")}-run-${random.slice(0, 6)}`;
}

export function isRunName(name: string): boolean {
  return /-run-[0-9a-f]{6}$/.test(name);
}
