<?xml version="1.0" encoding="utf-8"?>
<Autodiscover xmlns="http://schemas.microsoft.com/exchange/autodiscover/responseschema/2006">
  <Response xmlns="http://schemas.microsoft.com/exchange/autodiscover/outlook/responseschema/2006a">
    <Account>
      <AccountType>email</AccountType>
      <Action>settings</Action>
      {%- for (kind, port) in [("IMAP", 993), ("SMTP", 465)] %}
      <Protocol>
        <Type>{{ kind }}</Type>
        <Server>{{ host }}</Server>
        <Port>{{ port }}</Port>
        <DomainRequired>off</DomainRequired>
        <LoginName>{{ address }}</LoginName>
        <SPA>off</SPA>
        <SSL>on</SSL>
        <Encryption>SSL</Encryption>
        <AuthRequired>on</AuthRequired>
      </Protocol>
      {%- endfor %}
    </Account>
  </Response>
</Autodiscover>
