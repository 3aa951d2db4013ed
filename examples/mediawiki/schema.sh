# Creates MediaWiki's tables and the user Admin, if the database is empty.
set -eu
tables=$(PGPASSWORD=$(cat /run/secrets/db-password) php <<'PHP'
<?php
$database = pg_connect('host=db user=wiki dbname=wiki');
echo pg_num_rows(pg_query($database, "SELECT FROM pg_tables WHERE schemaname = 'mediawiki'"));
PHP
)
[ "$tables" = 0 ] || exit 0

# The installer refuses to run if it finds a settings file.
MW_CONFIG_FILE=/tmp/none.php exec php maintenance/install.php --confpath=/tmp \
  --dbtype=postgres --dbserver=db --dbname=wiki --dbuser=wiki --dbpassfile=/run/secrets/db-password \
  --passfile=/run/secrets/admin-password "$WIKI_NAME" Admin
