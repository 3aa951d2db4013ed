/** Builds the PostgreSQL image of demo.sh in the given empty directory, and prints the image's name for skopeo. */
import { defined } from "../src/model/assert.ts";
import { databaseImage } from "../test/e2e/database-image.ts";
import { buildImages } from "../test/e2e/example-images.ts";

const directory = defined(process.argv[2], "a directory as the argument");
for (const { layout, tag } of await buildImages(directory, { "postgres:1": databaseImage(["postgresql"]) }))
  console.log(`oci:${layout}:${tag}`);
