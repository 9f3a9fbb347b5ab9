<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>io.github.revokd</groupId>
    <artifactId>examples</artifactId>
    <version>0.11.0</version>
    <relativePath>../../../libraries/java/examples</relativePath>
  </parent>
  <artifactId>bench</artifactId>

  <properties>
    <main>io.github.revokd.Application</main>
  </properties>

  <dependencies>
    <dependency>
      <groupId>io.github.revokd</groupId>
      <artifactId>revokd-spring-boot-starter</artifactId>
      <version>${project.version}</version>
    </dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-starter-web</artifactId>
    </dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-starter-oauth2-resource-server</artifactId>
    </dependency>
    <dependency>
      <groupId>redis.clients</groupId>
      <artifactId>jedis</artifactId>
    </dependency>
  </dependencies>
</project>
