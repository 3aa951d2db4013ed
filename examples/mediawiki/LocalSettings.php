<?php
$wgSitename = getenv('WIKI_NAME');
$wgMetaNamespace = 'Project';
$wgServer = 'https://' . (getenv('WIKI_HOST') ?: 'localhost');
$wgScriptPath = '';
$wgEnableEmail = false;
wfLoadSkin('Vector');

$wgDBtype = 'postgres';
$wgDBserver = 'db';
$wgDBname = 'wiki';
$wgDBuser = 'wiki';
$wgDBmwschema = 'mediawiki';
// The secrets do not exist while the image is built.
if (is_file('/run/secrets/db-password')) {
    $wgDBpassword = file_get_contents('/run/secrets/db-password');
    $wgSecretKey = file_get_contents('/run/secrets/secret-key');
}

// Sessions are in the database, so that users stay logged in on every replica.
$wgSessionCacheType = CACHE_DB;
$wgCacheDirectory = '/var/cache/mediawiki';

$wgGroupPermissions['*']['edit'] = false;
$wgGroupPermissions['*']['createaccount'] = false;

$wgEnableUploads = true;
// Only the worker runs jobs. One job writes a thumbnail of each uploaded image.
$wgJobRunRate = 0;
$wgUploadThumbnailRenderMap = [320];
