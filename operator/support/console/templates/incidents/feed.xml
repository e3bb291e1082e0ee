<?xml version="1.0" encoding="utf-8"?>
<feed xmlns="http://www.w3.org/2005/Atom">
  <id>{{ id }}</id>
  <title>{{ page.desk_name() }}: mail service status</title>
  <author><name>{{ page.desk_name() }}</name></author>
  <link rel="alternate" type="text/html" href="{{ url }}"/>
  <link rel="self" type="application/atom+xml" href="{{ feed_url }}"/>
  <updated>{{ updated }}</updated>
{%- for event in status.events %}
  <entry>
    <id>{{ id }}:{{ event.id }}</id>
    <title>{{ event.stage.label() }}: {{ event.title }}</title>
    <link rel="alternate" type="text/html" href="{{ url }}#event-{{ event.id }}"/>
    <updated>{{ event.updated }}</updated>
    <content type="text">Affects {{ event.component_labels() }}. From {{ page.time(event.start) }}
{%- if let Some(end) = event.end %}{% if event.stage == Stage::Ongoing %}, expected{% endif %} until {{ page.time(end) }}{% endif %} ({{ page.zone_name() }}).
{%- for (time, text) in event.updates %}

{{ page.time(time) }}: {{ text }}
{%- endfor %}</content>
  </entry>
{%- endfor %}
</feed>
