/** Gives the containers of a CSI driver their socket, their node's name and the directory for mounts. */
import type { ContainerSpec } from "../../../ports/container-runtime.ts";
import { csiSockets, type CsiHost } from "../../../ports/csi.ts";
import type { CsiDriverSpec } from "../../../model/storage/sources.ts";

const socketDirectory = "/csi";

export async function asCsiDriver(
  spec: ContainerSpec,
  host: CsiHost,
  {
    driver,
    container,
    nodeName,
  }: { readonly driver: CsiDriverSpec; readonly container: string; readonly nodeName: string },
): Promise<ContainerSpec> {
  const { sockets, mounts } = await host.prepare(driver.name);
  const socket = container === driver.controller ? csiSockets.controller : csiSockets.node;
  const variables = Object.entries({
    CSI_ENDPOINT: `unix://${socketDirectory}/${socket}`,
    CSI_NODE_NAME: nodeName,
  });
  // Most drivers take both as flags, and many of their images have no shell.
  const expand = (text: string): string =>
    variables.reduce((done, [name, value]) => done.replaceAll(`$(${name})`, () => value), text);
  const declared = spec.env.filter((line) => !variables.some(([name]) => line.startsWith(`${name}=`)));
  const shared = {
    kind: "bind",
    source: mounts,
    target: mounts,
    readOnly: false,
    propagation: "shared",
  } as const;
  return {
    ...spec,
    args: spec.args.map(expand),
    env: [...declared.map(expand), ...variables.map((pair) => pair.join("="))],
    mounts: [
      ...(spec.mounts ?? []),
      { kind: "bind", source: sockets, target: socketDirectory, readOnly: false },
      ...(spec.privileged === true ? [shared] : []),
    ],
  };
}
