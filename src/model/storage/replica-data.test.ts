import { expect, test } from "bun:test";
import { singleContainer } from "../deployment/template.ts";
import { dataBindsOf } from "./replica-data.ts";

const hasData = (source: string): boolean =>
  dataBindsOf(
    singleContainer({ image: "web", mounts: [{ kind: "bind", source, target: "/x", readOnly: false }] }),
  ).length > 0;

test.each([
  "/srv/data",
  "/srv/example.com",
  "/srv/conf.d",
  "/etc/letsencrypt",
  "/srv/app.db",
  "/srv/acme.json",
  "/srv/users.json",
  "/srv/acme.sh",
  "/run/media/disk",
])("a writable bind mount of %s has data", (source) => expect(hasData(source)).toBe(true));

test.each([
  "/srv/nginx.conf",
  "/srv/Caddyfile",
  "/srv/.env",
  "/srv/.htpasswd",
  "/srv/realm.json",
  "/srv/init.sh",
  "/var/run/docker.sock",
  "/dev/fuse",
  "/etc/hosts",
])("a writable bind mount of %s has no data", (source) => expect(hasData(source)).toBe(false));
