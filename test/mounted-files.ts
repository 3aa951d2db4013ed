/** Reads and writes the files of a volume through a running container of an in-memory fleet. */
import type { MemoryNode } from "./memory-node.ts";

interface MountedFiles {
  readonly isReplicated: boolean;
  read(file: string): string | undefined;
  write(file: string, text: string): Promise<void>;
}

/** Returns the volume that each running container has at `target`. */
export function mountedAt({ world }: MemoryNode, target: string): readonly MountedFiles[] {
  return world.nodes.flatMap(({ machine, disks, volumes }) =>
    machine.all().flatMap(({ spec, status }): readonly MountedFiles[] => {
      const mount = spec.mounts?.find((one) => one.target === target);
      if (mount?.kind !== "bind" || status.phase !== "running") return [];
      const [copy, plain] = [disks.volumeAt(mount.source), volumes.filesAt(mount.source)];
      return [
        {
          isReplicated: copy !== undefined,
          read: (file) => (copy ? copy.mount.image.read(`${copy.volume}/${file}`) : plain?.get(file)),
          async write(file, text) {
            plain?.set(file, text);
            await copy?.mount.write(`${copy.volume}/${file}`, text);
            await copy?.mount.flush();
          },
        },
      ];
    }),
  );
}
