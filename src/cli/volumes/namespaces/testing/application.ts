/** An application with each kind of volume, and the commands of its tests. */
import { expect } from "bun:test";
import type { MemoryNode } from "../../../../../test/memory-node.ts";

const shared = (volume: string): string => `{volume: ${volume}, target: /${volume}, shared: true}`;

export const application: readonly string[] = [
  `{name: db, image: web, mounts: [data:/data, ${shared("sockets")}], place: {on: [node=n2]}}`,
  `{name: web, image: web, mounts: [${shared("uploads")}, ${shared("themes")}], place: {on: [node=n3]}}`,
  `{name: cron, image: web, mounts: [state:/state, ${shared("sockets")}], place: {on: [node=n2]}}`,
  "{name: queue, image: web, replicas: 2, mounts: [{volume: log, target: /log, perReplica: true}]}",
  "{name: mail, image: web, copies: 2, storage: 64Mi, mounts: [spool:/spool]}",
  "{volume: media, copies: 2, storage: 64Mi}",
  `{name: gallery, image: web, mounts: [${shared("media")}]}`,
];

export function commandsOf(user: Pick<MemoryNode, "muster">) {
  const exitsWith = async (code: number, words: string, input?: string): Promise<string> => {
    const { out, errors, ...result } = await user.muster(words, input);
    expect(result.code, `${words}: ${out}${errors}`).toBe(code);
    return `${out}${errors}`;
  };
  const run = (words: string, input?: string): Promise<string> => exitsWith(0, words, input);
  return {
    run,
    exitsWith,
    apply: (namespace: string, manifests: readonly string[]): Promise<string> =>
      run(`apply -f - --wait -n ${namespace}`, manifests.join("\n---\n")),
  };
}

/** Returns the files of the namespace's plain volumes, by `OWNER/VOLUME`. */
export async function filesIn(
  { world }: MemoryNode,
  namespace: string,
): Promise<Map<string, Map<string, string>>> {
  const found = new Map<string, Map<string, string>>();
  for (const { volumes } of world.nodes)
    for (const { owner, volume } of await volumes.list())
      if (owner.namespace === namespace)
        found.set(
          `${owner.name ?? "shared"}/${volume}`,
          volumes.files(owner.deployment, volume) ?? new Map(),
        );
  return found;
}
