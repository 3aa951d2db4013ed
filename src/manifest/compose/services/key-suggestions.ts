/**
 * Common wrong names for Compose keys, from Dockerfiles, `docker run` and Swarm. Used only for suggestions in
 * errors.
 */
const keySuggestions: Readonly<Record<string, readonly string[]>> = {
  args: ["command"],
  cmd: ["command", "test"],
  command: ["test"],
  cpu: ["cpus"],
  cwd: ["working_dir"],
  destination: ["target"],
  dst: ["target"],
  env: ["environment"],
  log_driver: ["logging"],
  mem: ["memory", "mem_limit"],
  memory: ["mem_limit"],
  net: ["network_mode"],
  replicas: ["scale"],
  restart_policy: ["restart"],
  src: ["source"],
  workdir: ["working_dir"],
};

/** Returns the key in `known` that `word` probably means. */
export function suggestKey(word: string, known: readonly string[]): string | undefined {
  const candidates = Object.hasOwn(keySuggestions, word) ? keySuggestions[word] : undefined;
  return candidates?.find((key) => known.includes(key));
}
