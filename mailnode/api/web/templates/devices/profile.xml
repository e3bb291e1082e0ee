<?xml version="1.0" encoding="UTF-8"?>
<!DOCTYPE plist PUBLIC "-//Apple//DTD PLIST 1.0//EN" "http://www.apple.com/DTDs/PropertyList-1.0.dtd">
<plist version="1.0">
<dict>
  <key>PayloadType</key><string>Configuration</string>
  <key>PayloadVersion</key><integer>1</integer>
  <key>PayloadIdentifier</key><string>io.quorumail.profile.{{ profile_uuid }}</string>
  <key>PayloadUUID</key><string>{{ profile_uuid }}</string>
  <key>PayloadDisplayName</key><string>{{ address }}</string>
  <key>PayloadDescription</key><string>Sets up Mail, Calendar and Contacts for {{ address }} on {{ host }}.</string>
  <key>PayloadOrganization</key><string>{{ address.domain() }}</string>
  <key>PayloadRemovalDisallowed</key><false/>
  <key>PayloadContent</key>
  <array>
    <dict>
      <key>PayloadType</key><string>com.apple.mail.managed</string>
      <key>PayloadVersion</key><integer>1</integer>
      <key>PayloadIdentifier</key><string>io.quorumail.account.{{ account_uuid }}</string>
      <key>PayloadUUID</key><string>{{ account_uuid }}</string>
      <key>PayloadDisplayName</key><string>{{ address }}</string>
      <key>EmailAccountType</key><string>EmailTypeIMAP</string>
      <key>EmailAccountDescription</key><string>{{ address }}</string>
      <key>EmailAddress</key><string>{{ address }}</string>
      {%- for (direction, port) in [("Incoming", 993), ("Outgoing", 465)] %}
      <key>{{ direction }}MailServerHostName</key><string>{{ host }}</string>
      <key>{{ direction }}MailServerPortNumber</key><integer>{{ port }}</integer>
      <key>{{ direction }}MailServerUseSSL</key><true/>
      <key>{{ direction }}MailServerAuthentication</key><string>EmailAuthPassword</string>
      <key>{{ direction }}MailServerUsername</key><string>{{ address }}</string>
      {%- endfor %}
      <key>OutgoingPasswordSameAsIncomingPassword</key><true/>
    </dict>
    {%- for (protocol, uuid) in dav_accounts %}
    <dict>
      <key>PayloadType</key><string>com.apple.{{ protocol|lower }}.account</string>
      <key>PayloadVersion</key><integer>1</integer>
      <key>PayloadIdentifier</key><string>io.quorumail.account.{{ uuid }}</string>
      <key>PayloadUUID</key><string>{{ uuid }}</string>
      <key>PayloadDisplayName</key><string>{{ address }}</string>
      <key>{{ protocol }}AccountDescription</key><string>{{ address }}</string>
      <key>{{ protocol }}HostName</key><string>{{ host }}</string>
      <key>{{ protocol }}Port</key><integer>443</integer>
      <key>{{ protocol }}UseSSL</key><true/>
      <key>{{ protocol }}Username</key><string>{{ address }}</string>
    </dict>
    {%- endfor %}
  </array>
</dict>
</plist>
