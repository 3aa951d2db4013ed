/** Container fields for mounts, files, logs and ports. */
import type { ContainerTemplate } from "../../../model/spec.ts";
import { logsForm } from "../../schemas/limits-schema.ts";
import { filesForm, mountFlags, mountsForm } from "../../schemas/mount-schema.ts";
import { portFlags, portsForm } from "../../schemas/port-schema.ts";
import type { Table } from "../field.ts";

export const attachmentFields = {
  mounts: {
    form: mountsForm,
    type: "list of SOURCE:TARGET[:ro], or of maps",
    meaning:
      "Volumes, bind mounts and tmpfs. A source is the name of a volume, an absolute path of the machine, or `tmpfs` for memory (`tmpfs:TARGET[:SIZE]`).",
    example: "[data:/var/lib/data, /srv/www:/www:ro, tmpfs:/run:16Mi]",
    flags: mountFlags,
    compose: undefined,
    otherNames: ["volumeMounts", "volumes"],
  },
  files: {
    form: filesForm,
    type: "list of maps",
    meaning:
      "Files with a literal content or that of a config or secret, written before the container starts; read-only inside.",
    example: "[{path: /etc/app.conf, content: listen 8080}]",
    // `muster run` defines `--file` and `--secret` itself, because they read local files.
    flags: [],
    compose: undefined,
  },
  logs: {
    form: logsForm,
    type: "map",
    meaning: "How much of the container's output is kept.",
    example: "{size: 1Mi, files: 5}",
    flags: [],
    compose: undefined,
    otherNames: ["logging"],
  },
  ports: {
    form: portsForm,
    notOfInit: true,
    type: "list of [PUBLISHED:]CONTAINER[/PROTOCOL], or of maps",
    meaning:
      "The program's ports. A published port is open on every node, leads to any ready replica, and belongs to this deployment alone. With `auto`, each replica's node chooses a free port for that replica.",
    example: "[8080:80, 53/udp]",
    flags: portFlags,
    compose: undefined,
  },
} satisfies Partial<Table<ContainerTemplate>>;
