/** What people write for a key of Compose out of habit, from Dockerfiles, `docker run` and Swarm: named in errors, never understood. */
const otherWords: Readonly<Record<string, readonly string[]>> = {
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

/** The one of these keys that is meant. */
export function meantBy(word: string, known: readonly string[]): string | undefined {
  const meant = Object.hasOwn(otherWords, word) ? otherWords[word] : undefined;
  return meant?.find((key) => known.includes(key));
}
