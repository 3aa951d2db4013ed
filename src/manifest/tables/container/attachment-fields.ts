/** Container fields for mounts, files, logs and ports. */
import type { ContainerTemplate } from "../../../model/deployment/spec.ts";
import { logsForm } from "../../schemas/limits-schema.ts";
import { filesForm, mountFlags, mountsForm } from "../../schemas/mount-schema.ts";
import { portFlags, portsForm } from "../../schemas/port-schema.ts";
import type { Table } from "../field.ts";

export const attachmentFields = {
  mounts: {
    form: mountsForm,
    type: "list of SOURCE:TARGET[:ro], or of maps",
    meaning:
      "Volumes, bind mounts and tmpfs mounts. SOURCE is a volume name, an absolute path on the host, or `tmpfs` (written `tmpfs:TARGET[:SIZE]`).",
    example: "[data:/var/lib/data, /srv/www:/www:ro, tmpfs:/run:16Mi]",
    flags: mountFlags,
    compose: undefined,
    otherNames: ["volumeMounts", "volumes"],
  },
  files: {
    form: filesForm,
    type: "list of maps",
    meaning:
      "Files to create in the container before it starts, from literal content, a config or a secret. They are read-only in the container.",
    example: "[{path: /etc/app.conf, content: listen 8080}]",
    // `muster run` defines `--file` and `--secret` itself, because they read local files.
    flags: [],
    compose: undefined,
  },
  logs: {
    form: logsForm,
    type: "map",
    meaning: "Rotation limits for the container's logs.",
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
      "Ports that the container listens on. A published port is open on every node, routes to any ready replica, and can belong to only one deployment. In a fleet with partial views, only nodes with a replica open and reserve the port. With `auto`, the node of each replica picks a free port for it.",
    example: "[8080:80, 53/udp]",
    flags: portFlags,
    compose: undefined,
  },
} satisfies Partial<Table<ContainerTemplate>>;
